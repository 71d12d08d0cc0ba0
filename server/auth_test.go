package server

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/tokentext"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// An admin who has found a token, and wants to revoke it, is told its name.
func TestTokenInPlaceOfItsName(t *testing.T) {
	_, on := withAuth(t)
	m := startLeader(t, on)
	tokens, secret := metasrvpb.NewAuthClient(m.conn), tokentext.New()
	if _, err := tokens.CreateToken(with(t, testBootstrap), &metasrvpb.CreateTokenRequest{Hash: auth.Hash(secret), Name: "bob", Role: auth.Reader}); err != nil {
		t.Fatal(err)
	}
	unknown := tokentext.New()
	for name, want := range map[string]string{secret: `its name is "bob"`, secret + "\r": `its name is "bob"`, unknown: "unknown or was revoked"} {
		_, err := tokens.RevokeToken(with(t, testBootstrap), &metasrvpb.RevokeTokenRequest{Name: name})
		wantRefusal(t, err, refusal{Code: codes.InvalidArgument, Reason: "INVALID_ARGUMENT", Field: "name"})
		if err != nil && (!strings.Contains(err.Error(), want) || tokentext.Find(err.Error()) != "") {
			t.Errorf("%v, want %q and no token", err, want)
		}
	}
}
