package trail

import (
	"context"
	"log/slog"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// slogLog is a Log that writes audited calls to a slog handler.
type slogLog struct{ handler slog.Handler }

// ToLogger returns an audit log that writes to l, regardless of l's log level.
func ToLogger(l *slog.Logger) Log { return slogLog{l.Handler()} }

func (l slogLog) Write(calls []*metasrvpb.AuditedCall) (int, error) {
	for i, c := range calls {
		described := newLogLine(c)
		r := slog.NewRecord(time.UnixMilli(c.TimeMs), slog.LevelInfo, "audit", 0)
		r.AddAttrs(
			slog.String("member", described.Member), slog.String("who", described.Who), slog.String("role", described.Role),
			slog.String("proof", described.Proof), slog.String("address", described.Address), slog.String("method", described.Method),
			slog.String("object", described.Object), slog.String("reason", described.Reason), slog.String("request_id", described.RequestID),
			slog.String("outcome", described.Outcome), slog.String("error", described.Error), slog.Uint64("count", c.Count),
		)
		if err := l.handler.Handle(context.Background(), r); err != nil {
			return i, err
		}
	}
	return len(calls), nil
}

func (slogLog) Close() error { return nil }
