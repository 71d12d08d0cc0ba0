package access

import (
	"context"
	"log/slog"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/metasrv/metasrv/audit/trail"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/rpcspec"
	"github.com/metasrv/metasrv/internal/tokentext"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// CallerReason returns the reason in the metadata of a call, or "". Its length is not limited.
func CallerReason(ctx context.Context) string {
	return strings.ToValidUTF8(strings.Join(metadata.ValueFromIncomingContext(ctx, rpcspec.ReasonKey), "; "), "\uFFFD")
}

// NewReasonLogger returns the Auditor of a member without an audit trail. It only logs the
// administrative changes for which the caller gave a reason.
func NewReasonLogger(log *slog.Logger) *Auditor { return &Auditor{reasonLog: log} }

func (a *Auditor) logReason(ctx context.Context, method string, object func() string) {
	if a.reasonLog == nil || rpcspec.Of(method).Audit != metasrvpb.MethodSpec_AUDIT_ALWAYS {
		return
	}
	if reason := CallerReason(ctx); reason != "" {
		c := &metasrvpb.AuditedCall{Object: tokentext.Redact(object()), Reason: tokentext.Redact(reason)}
		trail.Shorten(c)
		a.reasonLog.Info("a caller gave a reason for a change", "method", auth.ShortName(method), "object", c.Object, "reason", c.Reason)
	}
}
