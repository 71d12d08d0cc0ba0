//go:build !race

package capacity

import (
	"context"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/cloudevents/sdk-go/v2/event"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// startsWithin is how long the platform takes to start a datanode.
const startsWithin = 5 * time.Minute

// receivedEvent is an event that the platform has received.
type receivedEvent struct {
	kind string
	eventData
}

// servePlatform starts the platform on a host of a simulated network. It returns how metasrv
// reaches it.
func (f *fleet) servePlatform() *Platform {
	const addr = "10.0.3.1:80"
	var network memnet.Net
	listener, err := network.Host(addr).Listen(addr)
	if err != nil {
		f.t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(f.receive), ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(listener) }()
	f.t.Cleanup(func() { _ = server.Close() })
	p := NewPlatform("http://"+addr+"/advice", testSecret(f.t))
	p.client.Transport = &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return network.Host("10.0.0.1").Dial(ctx, addr)
	}}
	return p
}

// receive acknowledges an event if its signature is right.
func (f *fleet) receive(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	var e event.Event
	o := receivedEvent{}
	if err == nil {
		err = e.UnmarshalJSON(body)
	}
	if err == nil {
		err = e.DataAs(&o.eventData)
	}
	if err != nil || r.Header.Get("webhook-signature") != sign(testSecret(f.t), e.ID(), r.Header.Get("webhook-timestamp"), body) {
		f.t.Errorf("event %s has a wrong signature, or can't be read: %v", e.ID(), err)
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	o.kind = e.Type()
	f.advised <- o
	w.WriteHeader(http.StatusNoContent)
}

// follow does what metasrv has advised, and reports it.
func (f *fleet) follow(o receivedEvent) {
	f.t.Helper()
	f.logf("decision %d, %s: %s", o.DecisionID, o.kind, o.Reason)
	f.reported(o.DecisionID, metasrvpb.DecisionOutcome_DECISION_OUTCOME_ACCEPTED)
	before, highest := len(f.nodes), f.highest
	if o.kind == eventTypes[kindAdd] {
		for ready := time.Now().Add(startsWithin); time.Now().Before(ready); {
			f.beat()
		}
		f.join(metasrv.NodeID(1000 + o.DecisionID))
	} else {
		f.execute(&metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: o.NodeID}}})
		f.leave(metasrv.NodeID(o.NodeID))
		f.execute(&metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_RemoveNode{RemoveNode: &metasrvpb.RemoveNode{NodeId: o.NodeID}}})
	}
	f.reported(o.DecisionID, metasrvpb.DecisionOutcome_DECISION_OUTCOME_DONE)
	f.logf("there are %d datanodes now. The busiest of the %d before was used to %.0f %% at most", len(f.nodes), before, 100*highest)
	if highest > 0.9 {
		f.t.Errorf("a datanode was used to %.0f %%", 100*highest)
	}
}

// execute starts a procedure as the RPC StartProcedure does, and waits until it is done.
func (f *fleet) execute(req *metasrvpb.StartProcedureRequest) {
	f.t.Helper()
	command, err := f.moves.Start(f.t.Context(), req)
	if err != nil {
		f.t.Fatal(err)
	}
	var result storagepb.ProcedureResult
	if err := f.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, command).Decode(&result); err != nil {
		f.t.Fatal(err)
	}
	for limit := time.Now().Add(day); time.Now().Before(limit); f.beat() {
		p, err := procedure.Get(f.View(), result.GetProcedure().GetId())
		if err != nil {
			f.t.Fatal(err)
		}
		if procedure.HasEnded(p) {
			if p.State != metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
				f.t.Fatalf("procedure: %v", p)
			}
			return
		}
	}
	f.t.Fatalf("not within a day: %v", req)
}

// reported changes a decision as the RPC ReportDecision does.
func (f *fleet) reported(id uint64, outcome metasrvpb.DecisionOutcome) {
	f.t.Helper()
	for {
		d, err := decision.Get(f.View(), id)
		if err != nil {
			f.t.Fatal(err)
		}
		changed, err := ApplyProgressReport(d, &metasrvpb.ReportDecisionRequest{DecisionId: id, Outcome: outcome, Reporter: "platform"}, time.Now())
		if err != nil {
			f.t.Fatalf("decision %d: %v", id, err)
		}
		var stored storagepb.RecordDecisionsResult
		if !changed {
			return
		}
		if err := f.MustPropose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{d}}).Decode(&stored); err != nil {
			f.t.Fatal(err)
		}
		if stored.GetDecisions()[0].GetDecisionId() != 0 {
			return
		} // the decision has changed since it was read
	}
}
