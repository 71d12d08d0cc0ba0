package heartbeat

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// warningPeriod is the minimum time between two log lines with the same message.
const warningPeriod = 10 * time.Second

// warningSummary sums up warnings that every node may cause with every heartbeat. The first one is
// logged at once. Later ones are logged as a count, with the last one as an example.
type warningSummary struct {
	mu        sync.Mutex
	byMessage map[string]*repeatedWarning
}

type repeatedWarning struct {
	loggedAt time.Time
	count    int
	log      *slog.Logger
	attrs    []slog.Attr
}

func (w *warningSummary) warn(log *slog.Logger, message string, attrs ...slog.Attr) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r := w.byMessage[message]; r != nil {
		r.count, r.log, r.attrs = r.count+1, log, attrs
		return
	}
	w.byMessage[message] = &repeatedWarning{loggedAt: time.Now()}
	log.LogAttrs(context.Background(), slog.LevelWarn, message, attrs...)
}

// flush logs the counts that are due.
func (w *warningSummary) flush(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for message, r := range w.byMessage {
		switch {
		case now.Sub(r.loggedAt) < warningPeriod:
		case r.count == 0:
			delete(w.byMessage, message)
		default:
			r.log.LogAttrs(context.Background(), slog.LevelWarn, message, append(r.attrs, slog.Int("times", r.count), slog.Duration("within", warningPeriod))...)
			*r = repeatedWarning{loggedAt: now}
		}
	}
}
