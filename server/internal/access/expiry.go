package access

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/internal/health"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// tokenUseRetention is how long a token counts as in use after its last call.
	tokenUseRetention = 3 * time.Minute
	// maxReportedExpiries is the maximum number of expiring credentials that a member reports per
	// kind.
	maxReportedExpiries = 20
)

// CallerCredential describes a token, client certificate or client CA that is in use, for expiry
// monitoring.
type CallerCredential struct {
	// Kind is one of health.CredentialKinds.
	Kind, name string
	certs.Validity
	// token is nil for certificates.
	token *metasrvpb.Token
}

// tokenUsageTracker tracks the recently used tokens that have an expiry time.
type tokenUsageTracker struct {
	mu sync.Mutex
	// byHash maps a token hash to its last use. Stale entries are pruned at most once per
	// tokenUseRetention.
	byHash   map[string]*tokenUse
	prunedAt time.Time
}

type tokenUse struct {
	token    *metasrvpb.Token
	lastUsed time.Time
}

// lookup is like auth.Lookup, and records the use of the token.
func (u *tokenUsageTracker) lookup(v state.View, secret string) (auth.Caller, error) {
	hash, now := auth.Hash(secret), time.Now()
	token, err := auth.FindTokenByHash(v, hash)
	if err != nil || token.GetExpiresMs() != 0 {
		u.record(hash, token, now)
	}
	if err != nil {
		return auth.Caller{}, err
	}
	return auth.Authenticate(token, now.UnixMilli())
}

// record updates the last-use time of the token with the given hash. token is nil if it is not in
// the state, for example because it expired and was deleted.
func (u *tokenUsageTracker) record(hash []byte, token *metasrvpb.Token, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if now.Sub(u.prunedAt) > tokenUseRetention {
		maps.DeleteFunc(u.byHash, func(_ string, use *tokenUse) bool { return now.Sub(use.lastUsed) > tokenUseRetention })
		u.prunedAt = now
	}
	switch use := u.byHash[string(hash)]; {
	case use != nil:
		use.token, use.lastUsed = cmp.Or(token, use.token), now
	case token != nil:
		u.byHash[string(hash)] = &tokenUse{token, now}
	}
}

// list returns the tokens in use. It omits tokens that were revoked before their expiry.
func (u *tokenUsageTracker) list(node state.Viewer, now time.Time) (all []CallerCredential) {
	used := map[string]*metasrvpb.Token{}
	u.mu.Lock()
	for hash, use := range u.byHash {
		if now.Sub(use.lastUsed) <= tokenUseRetention {
			used[hash] = use.token
		}
	}
	u.mu.Unlock()
	view := sync.OnceValue(node.View)
	for hash, t := range used {
		if _, err := auth.FindTokenByHash(view(), []byte(hash)); err != nil && !auth.Expired(t, now.UnixMilli()) {
			u.mu.Lock()
			delete(u.byHash, hash)
			u.mu.Unlock()
			continue
		}
		all = append(all, CallerCredential{health.CredentialToken, t.GetName(), certs.Validity{From: time.UnixMilli(t.GetCreatedMs()), Until: time.UnixMilli(t.GetExpiresMs())}, t})
	}
	return all
}

// CallerCredentials returns the credentials of this member's callers, sorted by their expiry.
func (a *Authorizer) CallerCredentials(now time.Time) []CallerCredential {
	all := a.tokenUsage.list(a.member, now)
	if store := a.certs; store != nil {
		_, ownCA := store.Validity()
		seen := map[CallerCredential]bool{}
		for _, chain := range store.ClientChains() {
			for i, cert := range chain {
				c := CallerCredential{Kind: health.CredentialCA, name: certs.NameOf(cert), Validity: certs.ValidityOf(cert)}
				if i == 0 {
					c.Kind = health.CredentialCertificate
				}
				// Skip member certificates and the members' CA, because their expiry is monitored
				// separately.
				if !seen[c] && certs.RoleOf(cert) != certs.RoleMember && (i == 0 || c.Validity != ownCA) {
					all, seen[c] = append(all, c), true
				}
			}
		}
	}
	slices.SortFunc(all, func(a, b CallerCredential) int { return cmp.Or(a.Until.Compare(b.Until), cmp.Compare(a.name, b.name)) })
	return all
}

// ExpiringSoon returns the first maxReportedExpiries credentials of each kind that expire soon.
func ExpiringSoon(all []CallerCredential, now time.Time) (expiries []*peerpb.Expiry) {
	count := map[string]int{}
	for _, c := range all {
		if c.ExpiresSoon(now) && count[c.Kind] < maxReportedExpiries {
			count[c.Kind]++
			expiries = append(expiries, &peerpb.Expiry{
				Kind: c.Kind, Name: strings.ToValidUTF8(c.name, "?"), ExpiresMs: c.Until.UnixMilli(), Role: c.token.GetRole(), NodeId: c.token.GetNodeId(),
				TtlMs: c.token.GetExpiresMs() - c.token.GetCreatedMs(),
			})
		}
	}
	return expiries
}
