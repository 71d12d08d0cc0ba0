package admin

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/tokentext"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/seq"
)

// AuthService implements the Auth gRPC service, which manages tokens.
type AuthService struct {
	metasrvpb.UnimplementedAuthServer
	member      Backend
	budget      *respond.MemoryBudget
	authEnabled bool
}

// NewAuth returns the Auth service.
func NewAuth(m Backend, budget *respond.MemoryBudget, authEnabled bool) *AuthService {
	return &AuthService{member: m, budget: budget, authEnabled: authEnabled}
}

func (s *AuthService) WhoAmI(ctx context.Context, _ *metasrvpb.WhoAmIRequest) (*metasrvpb.WhoAmIResponse, error) {
	if call := access.CallInfoFromContext(ctx); call != nil {
		return &metasrvpb.WhoAmIResponse{Name: call.Caller.Name, Role: call.Caller.Role}, nil
	}
	return &metasrvpb.WhoAmIResponse{Role: auth.Admin}, nil
}

func (s *AuthService) CreateToken(ctx context.Context, req *metasrvpb.CreateTokenRequest) (*metasrvpb.CreateTokenResponse, error) {
	if tokentext.Find(req.GetName()) != "" {
		return nil, metasrv.InvalidArgument("name", "is a token, but names are not secret; choose a name for the caller, such as ann")
	}
	if tokentext.Find(req.GetReplaces()) != "" {
		return nil, metasrv.InvalidArgument("replaces", "is a token, not the name of one")
	}
	now := time.Now().UnixMilli()
	if req.GetTtlMs() > uint64(math.MaxInt64-now) {
		return nil, metasrv.InvalidArgument("ttl_ms", "is too long; 0 means that the token doesn't expire")
	}
	token := &metasrvpb.Token{Name: req.GetName(), Role: req.GetRole(), NodeId: req.GetNodeId(), CreatedMs: now}
	if req.GetTtlMs() > 0 {
		token.ExpiresMs = now + int64(req.GetTtlMs())
	}
	if err := auth.Validate(req.GetHash(), token); err != nil {
		return nil, err
	}
	var result storagepb.TokenResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CREATE_TOKEN,
		&storagepb.CreateToken{Hash: req.GetHash(), Token: token, Replaces: req.GetReplaces()}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.CreateTokenResponse{Header: h, Token: result.GetToken()}, nil
}

func (s *AuthService) ListTokens(ctx context.Context, req *metasrvpb.ListTokensRequest) (*metasrvpb.ListTokensResponse, error) {
	after, err := respond.ParseNamePageToken(req)
	if err != nil {
		return nil, err
	}
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	release, err := s.member.BeginScan(ctx, &view)
	if err != nil {
		return nil, err
	}
	defer release()
	page := s.budget.NewPage(ctx, req.GetLimit()).WithScanRelease(release)
	resp := &metasrvpb.ListTokensResponse{Header: view.Header()}
	tokens := slices.SortedFunc(auth.Tokens(view), func(a, b *metasrvpb.Token) int { return cmp.Compare(a.GetName(), b.GetName()) })
	tokens = slices.DeleteFunc(tokens, func(t *metasrvpb.Token) bool { return t.GetName() <= after })
	resp.NextPageToken, err = respond.Paginate(page, resp, seq.FromSlice(tokens),
		func(t *metasrvpb.Token) error { return page.Add(t) },
		func(t *metasrvpb.Token) string { return respond.NamePageToken(t.GetName()) })
	return resp, err
}

func (s *AuthService) RevokeToken(ctx context.Context, req *metasrvpb.RevokeTokenRequest) (*metasrvpb.RevokeTokenResponse, error) {
	if token := tokentext.Find(req.GetName()); token != "" {
		return nil, s.secretAsNameError(ctx, token)
	}
	var result storagepb.TokenResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_REVOKE_TOKEN, &storagepb.RevokeToken{Name: req.GetName()}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.RevokeTokenResponse{Header: h, Token: result.GetToken()}, nil
}

func (s *AuthService) ConfirmTokens(ctx context.Context, req *metasrvpb.ConfirmTokensRequest) (*metasrvpb.ConfirmTokensResponse, error) {
	var result storagepb.ConfirmTokensResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CONFIRM_TOKENS, &storagepb.ConfirmTokens{}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.ConfirmTokensResponse{Header: h, Confirmed: result.GetConfirmed()}, nil
}

// secretAsNameError returns the error for a request that passes a secret token where its name is
// expected. Proposing such a request would leak the token into the raft log.
func (s *AuthService) secretAsNameError(ctx context.Context, token string) error {
	view, err := s.member.ReadState(ctx, nil)
	if err != nil {
		return err
	}
	owner, err := auth.Lookup(view, token, time.Now().UnixMilli())
	if err != nil {
		return metasrv.InvalidArgument("name", "is a token, not the name of one; %v", err)
	}
	return metasrv.InvalidArgument("name", "is a token, not the name of one; its name is %q, and it was not revoked", owner.Name)
}

// RequireAuth sets whether the cluster requires authentication. To prevent a lockout, only a leader
// that runs with --auth can turn the requirement on. This rule guarantees that an admin has working
// credentials, and that at least one member keeps serving.
func (s *AuthService) RequireAuth(ctx context.Context, req *metasrvpb.RequireAuthRequest) (*metasrvpb.RequireAuthResponse, error) {
	switch {
	case req.Required == nil:
		return nil, metasrv.InvalidArgument("required", "is missing")
	case req.GetRequired() && !s.authEnabled:
		return nil, metasrv.ErrAuthDisabled.With("the metasrv leader %s runs without --auth, so it can't know that an admin asks; restart it with --auth first", s.member.ID())
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_REQUIRE_AUTH, &storagepb.RequireAuth{Required: req.GetRequired()}, &storagepb.RequireAuth{})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.RequireAuthResponse{Header: h}, nil
}
