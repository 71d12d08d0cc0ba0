package machine

import (
	"encoding/binary"
	"fmt"
	"iter"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	sessionPrefix      = SystemPrefix + "session/"
	sessionSequenceKey = SystemPrefix + "seq/session"
	sessionCountKey    = SystemPrefix + "sessions"
	sessionConfigKey   = SystemPrefix + "config/sessions"
)

// maxSessions limits the number of open sessions. All members must have the same limit, so a change
// needs a new command version.
const maxSessions = 100_000

func sessionKey(session uint64) string { return fmt.Sprintf("%s%016x", sessionPrefix, session) }

func openSession(tx state.Tx, _ *storagepb.OpenSession) (*storagepb.OpenSessionResult, error) {
	open := CountSessions(tx)
	if open >= maxSessions {
		return nil, metasrv.ErrTooManySessions.With("%d sessions are open, which is the maximum. A session ends when its client closes it, or when it was not used for %s",
			open, SessionTTL(tx, tx.Now()))
	}
	session := state.NextSequence(tx, sessionSequenceKey, 1)
	now := uint64(tx.Now())
	tx.Put(sessionKey(session), state.Encode(&storagepb.SessionRecord{OpenedAtMs: now, LastUsedMs: now}))
	putSessionCount(tx, open+1)
	return &storagepb.OpenSessionResult{Session: session}, nil
}

func closeSession(tx state.Tx, c *storagepb.CloseSession) (*emptypb.Empty, error) {
	if _, open := tx.Get(sessionKey(c.Session)); open {
		putSessionCount(tx, CountSessions(tx)-1)
	}
	deleteSession(tx, c.Session)
	return &emptypb.Empty{}, nil
}

func deleteSession(tx state.Tx, session uint64) {
	from := sessionKey(session)
	for key := range tx.Ascend(from, from+"0") { // covers the record and its "/..." result keys
		tx.Delete(key)
	}
}

// expireSessions closes the sessions listed in c. It rechecks each expiry, because a session may
// have been used, or the TTL extended, since the command was proposed.
func expireSessions(tx state.Tx, c *storagepb.ExpireSessions) (*storagepb.ExpireSessionsResult, error) {
	result := &storagepb.ExpireSessionsResult{}
	until := sessionExpiryCutoff(tx, tx.Now())
	for _, use := range c.Sessions {
		record := &storagepb.SessionRecord{}
		if !readRecord(tx, sessionKey(use.Session), record) || record.LastUsedMs != use.LastUsedMs || record.LastUsedMs >= until {
			continue
		}
		deleteSession(tx, use.Session)
		result.Expired++
	}
	if result.Expired > 0 {
		putSessionCount(tx, CountSessions(tx)-result.Expired)
	}
	return result, nil
}

func configureSessions(tx state.Tx, c *storagepb.ConfigureSessions) (*storagepb.SessionConfig, error) {
	if c.TtlMs == 0 {
		return nil, metasrv.InvalidArgument("ttl_ms", "is 0")
	}
	now := tx.Now()
	config := &storagepb.SessionConfig{}
	if readRecord(tx, sessionConfigKey, config) && c.IfUnset {
		return config, nil
	}
	config = &storagepb.SessionConfig{
		TtlMs: c.TtlMs, PreviousTtlMs: uint64(SessionTTL(tx, now).Milliseconds()), ChangedAtMs: uint64(now),
	}
	tx.Put(sessionConfigKey, state.Encode(config))
	return config, nil
}

// SessionTTL returns the effective idle timeout of sessions, or 0 if none is configured. A
// reduction takes effect only after one old TTL has passed, because clients still rely on the old
// value.
func SessionTTL(v state.View, now state.LeaderTime) time.Duration {
	config := &storagepb.SessionConfig{}
	if !readRecord(v, sessionConfigKey, config) {
		return 0
	}
	ttl, longer := config.TtlMs, max(config.TtlMs, config.PreviousTtlMs)
	if uint64(now) < config.ChangedAtMs+longer {
		ttl = longer
	}
	return time.Duration(ttl) * time.Millisecond
}

// ConfiguredSessionTTL returns the TTL that was configured last, which may not be in effect yet.
func ConfiguredSessionTTL(v state.View) time.Duration {
	config := &storagepb.SessionConfig{}
	readRecord(v, sessionConfigKey, config)
	return time.Duration(config.TtlMs) * time.Millisecond
}

// sessionExpiryCutoff returns a leader time such that sessions last used before it have expired.
// Clients can't use their sessions while there is no leader. So for one TTL after an election it
// returns 0, and no session expires.
func sessionExpiryCutoff(v state.View, now state.LeaderTime) uint64 {
	ttl := uint64(SessionTTL(v, now).Milliseconds())
	leader := &storagepb.LeaderRecord{}
	if ttl == 0 || !readRecord(v, leaderKey, leader) || uint64(now) < leader.EstablishedAtMs+ttl {
		return 0
	}
	return uint64(now) - ttl + 1
}

// ExpiredSessions returns at most limit sessions that have expired at now.
func ExpiredSessions(v state.View, now state.LeaderTime, limit int) []*storagepb.SessionUse {
	until := sessionExpiryCutoff(v, now)
	if until == 0 {
		return nil
	}
	var expired []*storagepb.SessionUse
	for session, record := range Sessions(v) {
		if record.LastUsedMs < until {
			expired = append(expired, &storagepb.SessionUse{Session: session, LastUsedMs: record.LastUsedMs})
		}
		if len(expired) == limit {
			break
		}
	}
	return expired
}

// Sessions iterates over the open sessions, sorted by id.
func Sessions(v state.View) iter.Seq2[uint64, *storagepb.SessionRecord] { return SessionsAfter(v, 0) }

// SessionsAfter iterates over the open sessions with ids greater than id.
func SessionsAfter(v state.View, id uint64) iter.Seq2[uint64, *storagepb.SessionRecord] {
	return func(yield func(uint64, *storagepb.SessionRecord) bool) {
		from := sessionKey(id + 1)
		for key := firstSessionKey(v, from); key != ""; key = firstSessionKey(v, key+"0") { // "0" skips result keys
			id, err := strconv.ParseUint(key[len(sessionPrefix):], 16, 64)
			record := &storagepb.SessionRecord{}
			if err == nil && readRecord(v, key, record) && !yield(id, record) {
				return
			}
		}
	}
}

// firstSessionKey returns the first session key >= from, or "" if there is none.
func firstSessionKey(v state.View, from string) string {
	for key := range v.Ascend(from, prefixEnd(sessionPrefix)) {
		return key
	}
	return ""
}

// CountSessions returns the number of open sessions.
func CountSessions(v state.View) uint64 {
	return state.PeekSequence(v, sessionCountKey, 0)
}

func putSessionCount(tx state.Tx, n uint64) {
	tx.Put(sessionCountKey, binary.BigEndian.AppendUint64(nil, n))
}
