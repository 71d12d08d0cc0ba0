package auth

import (
	"crypto/sha256"
	"encoding/hex"
	"iter"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// TokenPrefix is the key prefix of token records. The rest of the key is the token's hash.
const TokenPrefix = "token/"

const (
	tokenRangeEnd = "token0" // the first key after all tokens
	// maxTokens limits the number of tokens, because creating one scans all of them.
	maxTokens = 10_000
	// commandVersion is the command version that introduced the commands of this package.
	commandVersion = 3
	// identityCommandVersion is the command version that introduced token replacement,
	// ConfirmTokens and RequireAuth.
	identityCommandVersion = 4
)

// NewApplier returns the applier that executes the token commands and RequireAuth.
func NewApplier() state.Applier {
	return state.NewApplier(
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_CREATE_TOKEN, createToken).Since(commandVersion), createTokenMinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_REVOKE_TOKEN, revokeToken).Since(commandVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_CONFIRM_TOKENS, confirmTokens).Since(identityCommandVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_REQUIRE_AUTH, requireAuth).Since(identityCommandVersion),
	)
}

func createTokenMinVersion(cmd *storagepb.CreateToken) uint32 {
	if t := cmd.GetToken(); cmd.GetReplaces() != "" || t.GetIdentity() != "" || t.GetConfirmedRestoreMs() != 0 {
		return identityCommandVersion
	}
	return 0
}

// Hash returns the hash under which a token is stored. Tokens are random, so they need no salt.
func Hash(token string) []byte {
	sum := sha256.Sum256([]byte(token))
	return sum[:]
}

// Validate returns ErrInvalidArgument if hash or t is invalid for a new token.
func Validate(hash []byte, t *metasrvpb.Token) error {
	if len(hash) != sha256.Size {
		return metasrv.InvalidArgument("hash", "has %d bytes, but a SHA-256 has %d", len(hash), sha256.Size)
	}
	if err := metasrv.ValidateName("name", t.GetName()); err != nil {
		return err
	}
	switch {
	case !allRoles.Has(t.GetRole()):
		return metasrv.InvalidArgument("role", "is missing or unknown")
	case t.GetNodeId() != 0 && t.GetRole() != Datanode:
		return metasrv.InvalidArgument("node_id", "is only for the role datanode, not for %s", NameOf(t.GetRole()))
	case t.GetExpiresMs() != 0 && t.GetExpiresMs() <= t.GetCreatedMs():
		return metasrv.InvalidArgument("ttl_ms", "is too long")
	}
	return nil
}

// createToken adds a token. It first removes all expired tokens, so no background cleanup is
// needed.
func createToken(tx state.Tx, cmd *storagepb.CreateToken) (*storagepb.TokenResult, error) {
	t := cmd.GetToken()
	if err := Validate(cmd.GetHash(), t); err != nil {
		return nil, err
	}
	if err := inheritIdentity(tx, t, cmd.GetReplaces()); err != nil {
		return nil, err
	}
	var expired []string
	count := 0
	for key, other := range tokensByKey(tx) {
		switch {
		case Expired(other, t.GetCreatedMs()):
			expired = append(expired, key)
			continue
		case other.GetName() == t.GetName():
			return nil, metasrv.ErrTokenExists.With("there is a token %q already; revoke it, or choose another name", t.GetName())
		case key == tokenKey(cmd.GetHash()):
			return nil, metasrv.ErrTokenExists.With("the token exists already, with the name %q", other.GetName())
		}
		count++
	}
	if count >= maxTokens {
		return nil, metasrv.ErrTooManyTokens.With("there are %d tokens, which is the maximum; revoke some", count)
	}
	for _, key := range expired {
		tx.Delete(key)
	}
	t.ConfirmedRestoreMs = state.RestoredAt(tx) // 0 before identityCommandVersion
	tx.Put(tokenKey(cmd.GetHash()), state.Encode(t))
	return &storagepb.TokenResult{Token: t}, nil
}

// inheritIdentity gives t the identity of the token that t replaces. The replaces argument is the
// old token's name, or empty if there is none.
func inheritIdentity(v state.View, t *metasrvpb.Token, replaces string) error {
	if replaces == "" {
		return nil
	}
	for old := range Tokens(v) {
		if old.GetName() != replaces {
			continue
		}
		if old.GetRole() != t.GetRole() || old.GetNodeId() != t.GetNodeId() {
			return metasrv.InvalidArgument("replaces", "the token %q has another role or node than the new token", replaces)
		}
		t.Identity = callerOf(old).AsLockOwner().GetName()
		return nil
	}
	return metasrv.ErrTokenNotFound.With("there is no token %q to replace", replaces)
}

func revokeToken(tx state.Tx, cmd *storagepb.RevokeToken) (*storagepb.TokenResult, error) {
	for key, t := range tokensByKey(tx) {
		if t.GetName() == cmd.GetName() {
			tx.Delete(key)
			return &storagepb.TokenResult{Token: t}, nil
		}
	}
	return nil, metasrv.ErrTokenNotFound.With("there is no token %q", cmd.GetName())
}

// Expired reports whether t has expired at the wall time nowMs.
func Expired(t *metasrvpb.Token, nowMs int64) bool {
	return t.GetExpiresMs() != 0 && t.GetExpiresMs() <= nowMs
}

// Tokens returns all tokens, in the order of their hashes.
func Tokens(v state.View) iter.Seq[*metasrvpb.Token] {
	return func(yield func(*metasrvpb.Token) bool) {
		for _, t := range tokensByKey(v) {
			if !yield(t) {
				return
			}
		}
	}
}

// Lookup returns the caller that token identifies. It returns ErrUnauthenticated if the token is
// unknown, or expired at the wall time nowMs.
func Lookup(v state.View, token string, nowMs int64) (Caller, error) {
	t, err := FindTokenByHash(v, Hash(token))
	if err != nil {
		return Caller{}, err
	}
	return Authenticate(t, nowMs)
}

// FindTokenByHash returns the token with the given hash, even if it has expired. It returns
// ErrUnauthenticated if the hash is unknown.
func FindTokenByHash(v state.View, hash []byte) (*metasrvpb.Token, error) {
	value, known := v.Get(tokenKey(hash))
	if !known {
		return nil, metasrv.ErrUnauthenticated.With("the token is unknown or was revoked")
	}
	t := &metasrvpb.Token{}
	if err := state.Decode(value, t); err != nil {
		return nil, metasrv.ErrInternal.With("the record of a token: %v", err)
	}
	return t, nil
}

// Authenticate returns the caller that t identifies, or ErrUnauthenticated if t has expired.
func Authenticate(t *metasrvpb.Token, nowMs int64) (Caller, error) {
	if Expired(t, nowMs) {
		return Caller{}, metasrv.ErrUnauthenticated.With("the token %q has expired", t.GetName())
	}
	return callerOf(t), nil
}

func callerOf(t *metasrvpb.Token) Caller {
	return Caller{Name: t.GetName(), Role: t.GetRole(), Node: metasrv.NodeID(t.GetNodeId()), Proof: metasrvpb.Proof_PROOF_TOKEN, Identity: t.GetIdentity()}
}

func tokenKey(hash []byte) string { return TokenPrefix + hex.EncodeToString(hash) }

// tokensByKey returns the records of all tokens with their keys.
func tokensByKey(v state.View) iter.Seq2[string, *metasrvpb.Token] {
	return func(yield func(string, *metasrvpb.Token) bool) {
		for key, value := range v.Ascend(TokenPrefix, tokenRangeEnd) {
			t := &metasrvpb.Token{}
			if state.Decode(value, t) == nil && !yield(key, t) {
				return
			}
		}
	}
}
