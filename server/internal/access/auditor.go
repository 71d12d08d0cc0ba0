package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/audit"
	"github.com/metasrv/metasrv/audit/trail"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/internal/tokentext"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/rpcerr"
)

const (
	// auditRecordWaitTimeout is how long an admin or operator call waits for its audit record to be
	// stored.
	auditRecordWaitTimeout = time.Second
	// auditStoreTimeout is the timeout of one attempt to store audit records.
	auditStoreTimeout = 5 * time.Second
	// ForwardedForKey is the metadata key that carries the original client address in a forwarded
	// request.
	ForwardedForKey = "metasrv-forwarded-for"
)

// AuditStore is the subset of member.Member that an Auditor uses.
type AuditStore interface {
	Opened() <-chan struct{}
	AskMember(ctx context.Context, id string, request *peerpb.Request) (*peerpb.Response, error)
	ID() string
	Log() *slog.Logger
	RemoteLeader() *metasrvpb.Member
	Propose(ctx context.Context, p state.Proposal) (state.Result, error)
}

// Auditor records calls in the audit trail. The zero Auditor records nothing.
type Auditor struct {
	member AuditStore
	trail  *trail.Trail
	// reasonLog is set only without a trail.
	reasonLog *slog.Logger
}

// StartAuditor starts an auditor, which the caller must close. It also audits the certificates
// rejected by the given stores, which are keyed by port name. log may be nil.
func StartAuditor(m AuditStore, log trail.Log, ports map[string]*certs.Store, r prometheus.Registerer) *Auditor {
	a := &Auditor{member: m}
	a.trail = trail.Start(trail.Config{Member: a.member.ID(), Log: log, Logger: a.member.Log(), Store: a.storeAuditRecords})
	a.trail.Register(r)
	a.auditRejectedCerts(ports)
	return a
}

// Close flushes the pending records, waiting at most timeout.
func (a *Auditor) Close(timeout time.Duration) error {
	if a.trail == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return a.trail.Close(ctx)
}

// storeAuditRecords stores audited calls in the replicated state, through the metasrv leader.
func (a *Auditor) storeAuditRecords(ctx context.Context, calls *storagepb.RecordCalls) error {
	if err := awaitMemberOpen(ctx, a.member); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, auditStoreTimeout)
	defer cancel()
	leader := a.member.RemoteLeader()
	if leader == nil {
		_, err := a.member.Propose(ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_RECORD_CALLS, Payload: calls})
		return err
	}
	_, err := a.member.AskMember(ctx, leader.GetId(), &peerpb.Request{Request: &peerpb.Request_Audit{Audit: &peerpb.AuditRequest{Record: calls}}})
	return err
}

// StoreForwardedAuditRecords proposes audit records that another member has forwarded. It works
// even if auditing is disabled on this member.
func StoreForwardedAuditRecords(m AuditStore, calls *storagepb.RecordCalls) *peerpb.Response {
	ctx, cancel := context.WithTimeout(context.Background(), auditStoreTimeout)
	defer cancel()
	err := awaitMemberOpen(ctx, m)
	if err == nil {
		_, err = m.Propose(ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_RECORD_CALLS, Payload: calls})
	}
	if err != nil {
		return &peerpb.Response{Error: err.Error()}
	}
	return &peerpb.Response{}
}

// awaitMemberOpen waits until the member's raft node is open, or ctx is done.
func awaitMemberOpen(ctx context.Context, m AuditStore) error {
	select {
	case <-m.Opened():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Record audits a finished call with the result err, if the audit policy covers it. For admin and
// operator calls, it waits briefly for the record to be stored.
func (a *Auditor) Record(ctx context.Context, method string, caller auth.Caller, req any, err error) {
	if a.trail == nil {
		if err == nil {
			a.logReason(ctx, method, func() string { return trail.ObjectOf(method, req) })
		}
		return
	}
	refused := err != nil && (errors.Is(err, metasrv.ErrPermissionDenied) || errors.Is(err, metasrv.ErrUnauthenticated))
	audited, bulk := auth.AuditPolicy(method, caller.Role)
	owned := ""
	if c := CallInfoFromContext(ctx); c != nil && c.OtherOwner != "" {
		// Always audit calls that use another caller's lock holder (session). Calls by operators
		// get individual records. Calls by nodes may be frequent, so they are aggregated.
		audited, bulk, owned = true, !audited, " of "+c.OtherOwner
	}
	if !refused && (!audited || isRetryable(err)) {
		return
	}
	c := &metasrvpb.AuditedCall{
		TimeMs: time.Now().UnixMilli(), Who: caller.Name, Role: caller.Role, Proof: caller.Proof, Address: CallerAddress(ctx), Method: auth.ShortName(method),
		Object: tokentext.Redact(trail.ObjectOf(method, req) + owned), Outcome: audit.OK,
		Reason: tokentext.Redact(cmp.Or(trail.ReasonOf(req), CallerReason(ctx))),
	}
	if r, ok := req.(interface {
		GetHeader() *metasrvpb.RequestHeader
	}); ok {
		if id := r.GetHeader().GetRequestId(); id != nil {
			c.RequestId = fmt.Sprintf("%d/%d", id.GetSession(), id.GetSequence())
		}
	}
	if err != nil {
		c.Outcome, c.Error = auditOutcomeOf(err), tokentext.Redact(err.Error())
	}
	record := a.trail.Add(c, bulk || err != nil)
	if !bulk && !refused && (caller.Role == auth.Admin || caller.Role == auth.Operator) {
		ctx, cancel := context.WithTimeout(ctx, auditRecordWaitTimeout)
		defer cancel()
		record.Wait(ctx)
	}
}

// RecordJoin implements raftfsm.JoinAuditor.
func (a *Auditor) RecordJoin(change, id, raftAddr string, err error) {
	a.recordMemberChange(&metasrvpb.AuditedCall{
		Address: hostOf(raftAddr), Method: "Peer/" + change, Object: "member " + id, Reason: "an empty member at " + raftAddr + " asked to join",
	}, err)
}

// RecordDeadMember implements raftfsm.DeadMemberAuditor.
func (a *Auditor) RecordDeadMember(id string, err error) {
	a.recordMemberChange(&metasrvpb.AuditedCall{Method: "Peer/RemoveMember", Object: "member " + id, Reason: "it is dead, and has been replaced"}, err)
}

// recordMemberChange adds the time and the outcome to a change that no client has asked for.
func (a *Auditor) recordMemberChange(c *metasrvpb.AuditedCall, err error) {
	if a.trail == nil || isRetryable(err) {
		return
	}
	c.TimeMs = time.Now().UnixMilli()
	c.Outcome = audit.OK
	if err != nil {
		c.Outcome = auditOutcomeOf(err)
		c.Error = err.Error()
	}
	a.trail.Add(c, err != nil)
}

// auditRejectedCerts registers callbacks that audit rejected TLS certificates. The audit trail
// rate-limits these records.
func (a *Auditor) auditRejectedCerts(ports map[string]*certs.Store) {
	for port, store := range ports {
		store.OnRejection(func(r certs.RejectedConn) {
			c := &metasrvpb.AuditedCall{
				TimeMs: time.Now().UnixMilli(), Address: hostOf(r.Conn.RemoteAddr().String()), Method: "TLS/" + port,
				Object: r.DescribeCert(), Outcome: metasrv.ErrUnauthenticated.Reason, Error: r.Err.Error(),
			}
			if r.Authentic {
				c.Who = certs.NameOf(r.Cert)
			}
			a.trail.Add(c, true)
		})
	}
}

// isRetryable reports whether err means that the call was not executed and the client should retry
// it.
func isRetryable(err error) bool {
	return err != nil && (errors.Is(err, metasrv.ErrNotLeader) || errors.Is(err, metasrv.ErrNotReady) || errors.Is(err, metasrv.ErrOverloaded))
}

// auditOutcomeOf returns the machine-readable reason of an error, or else its gRPC code.
func auditOutcomeOf(err error) string {
	if e, ok := errors.AsType[*metasrv.Error](err); ok {
		return e.Reason
	}
	return rpcerr.Status(err, nil).Code().String()
}

// CallerAddress returns the caller's IP address. For a forwarded request, the result is "MEMBER for
// CLIENT".
func CallerAddress(ctx context.Context) string {
	if client, relayed := HTTPClientOf(ctx); relayed {
		return client.IP.String()
	}
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ""
	}
	address := hostOf(p.Addr.String())
	if md, ok := metadata.FromIncomingContext(ctx); ok {
		if client := md.Get(ForwardedForKey); len(client) > 0 {
			address += " for " + client[0]
		}
	}
	return address
}

// hostOf returns an address without its port.
func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}
