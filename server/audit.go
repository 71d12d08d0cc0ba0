package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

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
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/rpcerr"
)

const (
	// auditToLog is the value of Config.AuditLog that stands for the log of the member.
	auditToLog = "log"
	// auditPatience is how long the call of a person waits until its record is stored.
	auditPatience = time.Second
	// auditTimeout limits an attempt to store records.
	auditTimeout = 5 * time.Second
	// auditEnd limits how long a member that stops still delivers records.
	auditEnd = 3 * time.Second
)

// startTrail starts to audit calls. It returns nil if the member audits none. opened is closed when
// services has a node.
func startTrail(cfg *Config, log trail.Log, s *services, opened <-chan struct{}) *trail.Trail {
	if !cfg.Auth && log == nil {
		return nil
	}
	return trail.Start(trail.Config{
		Member: cfg.NodeID, Log: log, Logger: cfg.Logger,
		Store: func(ctx context.Context, calls *storagepb.RecordCalls) error {
			select {
			case <-opened:
				return s.storeCalls(ctx, calls)
			case <-ctx.Done():
				return ctx.Err()
			}
		},
	})
}

// openAuditLog opens the audit log. It returns nil if there is none.
func (c *Config) openAuditLog() (trail.Log, error) {
	switch c.AuditLog {
	case "":
		return nil, nil
	case auditToLog:
		return trail.ToLogger(c.Logger), nil
	}
	log, err := trail.OpenFile(trail.FileConfig{Path: c.AuditLog, MaxMiB: int(c.AuditLogMaxSize >> 20), MaxFiles: c.AuditLogMaxFiles})
	if err != nil {
		return nil, wrong("audit-log", "%v", err)
	}
	return log, nil
}

// storeCalls stores audited calls in the replicated state, through the metasrv leader.
func (s *services) storeCalls(ctx context.Context, calls *storagepb.RecordCalls) error {
	ctx, cancel := context.WithTimeout(ctx, auditTimeout)
	defer cancel()
	leader := s.member.OtherLeader()
	if leader == nil {
		_, err := s.member.Propose(ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_RECORD_CALLS, Payload: calls})
		return err
	}
	_, err := s.member.AskMember(ctx, leader.GetId(), &peerpb.Request{Request: &peerpb.Request_Audit{Audit: &peerpb.AuditRequest{Record: calls}}})
	return err
}

// answerAudit stores the calls that another member has audited.
func (s *services) answerAudit(calls *storagepb.RecordCalls) *peerpb.Response {
	ctx, cancel := context.WithTimeout(context.Background(), auditTimeout)
	defer cancel()
	if _, err := s.member.Propose(ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_RECORD_CALLS, Payload: calls}); err != nil {
		return &peerpb.Response{Error: err.Error()}
	}
	return &peerpb.Response{}
}

// audit records a call that has ended with err, if such calls are audited. The call of an admin or
// an operator then waits a short time until its record is stored.
func (s *services) audit(ctx context.Context, method string, caller auth.Caller, req any, err error) {
	if s.trail == nil {
		return
	}
	refused := err != nil && (errors.Is(err, metasrv.ErrPermissionDenied) || errors.Is(err, metasrv.ErrUnauthenticated))
	audited, bulk := auth.Audits(method, caller.Role)
	owned := ""
	if c := callOf(ctx); c != nil && c.otherOwner != "" {
		// Each call of an operator gets a record. Calls of nodes may be frequent, and are counted.
		audited, bulk, owned = true, !audited, " of "+c.otherOwner
	}
	if !refused && (!audited || isPostponed(err)) {
		return
	}
	c := &metasrvpb.AuditedCall{
		TimeMs: time.Now().UnixMilli(), Who: caller.Name, Role: caller.Role, Proof: caller.Proof, Address: addressOf(ctx), Method: auth.ShortName(method),
		Object: tokentext.Hide(trail.ObjectOf(method, req) + owned), Reason: tokentext.Hide(trail.ReasonOf(req)), Outcome: audit.OK,
	}
	if r, ok := req.(interface {
		GetHeader() *metasrvpb.RequestHeader
	}); ok {
		if id := r.GetHeader().GetRequestId(); id != nil {
			c.RequestId = fmt.Sprintf("%d/%d", id.GetSession(), id.GetSequence())
		}
	}
	if err != nil {
		c.Outcome, c.Error = outcomeOf(err), tokentext.Hide(err.Error())
	}
	record := s.trail.Add(c, bulk || err != nil)
	if !bulk && !refused && (caller.Role == auth.Admin || caller.Role == auth.Operator) {
		ctx, cancel := context.WithTimeout(ctx, auditPatience)
		defer cancel()
		record.Wait(ctx)
	}
}

// auditRefusals records the certificates that the ports refuse. The trail bounds their rate.
func (s *services) auditRefusals() {
	for port, store := range s.certificates {
		store.OnRefusal(func(r certs.Refusal) {
			c := &metasrvpb.AuditedCall{
				TimeMs: time.Now().UnixMilli(), Address: hostOf(r.Conn.RemoteAddr().String()), Method: "TLS/" + port,
				Object: r.Subject(), Outcome: metasrv.ErrUnauthenticated.Reason, Error: r.Err.Error(),
			}
			if r.Authentic {
				c.Who = certs.NameOf(r.Cert)
			}
			s.trail.Add(c, true)
		})
	}
}

// isPostponed reports whether a call was not executed, and is to be repeated, here or at another
// member.
func isPostponed(err error) bool {
	return err != nil && (errors.Is(err, metasrv.ErrNotLeader) || errors.Is(err, metasrv.ErrNotReady) || errors.Is(err, metasrv.ErrOverloaded))
}

// outcomeOf returns the name of an error that programs compare.
func outcomeOf(err error) string {
	if e, ok := errors.AsType[*metasrv.Error](err); ok {
		return e.Reason
	}
	return rpcerr.Status(err, nil).Code().String()
}

// addressOf returns the IP address of the caller. If a member has forwarded the request, it also
// returns the address that the member has named.
func addressOf(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ""
	}
	address := hostOf(p.Addr.String())
	if md, ok := metadata.FromIncomingContext(ctx); ok {
		if origin := md.Get(forwardedFor); len(origin) > 0 {
			address += " for " + origin[0]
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

// auditService implements the Audit service with package audit.
type auditService struct {
	metasrvpb.UnimplementedAuditServer
	*services
}

// placeToken is the format of page tokens: the place of the last call of a page.
const placeToken = "%d.%d"

func callToken(p audit.Place) string { return fmt.Sprintf(placeToken, p.TimeMs, p.ID) }

// callBehind returns the place after which a page begins. It is zero for the first page.
func callBehind(req respond.PageRequest) (audit.Place, error) {
	var p audit.Place
	if token := req.GetPageToken(); token != "" {
		if _, err := fmt.Sscanf(token, placeToken, &p.TimeMs, &p.ID); err != nil || callToken(p) != token {
			return p, respond.InvalidToken(token)
		}
	}
	return p, nil
}

func (s auditService) ListCalls(ctx context.Context, req *metasrvpb.ListCallsRequest) (*metasrvpb.ListCallsResponse, error) {
	before, err := callBehind(req)
	if err != nil {
		return nil, err
	}
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	leave, err := s.member.BeginScan(ctx, &view)
	if err != nil {
		return nil, err
	}
	defer leave()
	page := s.answers.NewPage(ctx, req.GetLimit()).InScan(leave)
	resp := &metasrvpb.ListCallsResponse{Header: view.Header()}
	filter := audit.Filter{
		SinceMs: req.GetSinceMs(), Who: req.GetWho(), Method: req.GetMethod(), Object: req.GetObject(), OnlyFailed: req.GetOnlyFailed(),
	}
	resp.NextPageToken, err = respond.Paginate(page, resp, audit.Latest(view, filter, before),
		func(c *metasrvpb.AuditedCall) error { return page.Add(c) },
		func(c *metasrvpb.AuditedCall) string { return callToken(audit.PlaceOf(c)) })
	return resp, err
}
