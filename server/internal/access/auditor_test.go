package access

import (
	"testing"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

// If a member has forwarded a request, the record has both addresses. The second one is only what
// the member says.
func TestAddressOfForwardedRequests(t *testing.T) {
	ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: httpAddr("10.0.0.2:4711")})
	if got := CallerAddress(ctx); got != "10.0.0.2" {
		t.Errorf("%q", got)
	}
	ctx = metadata.NewIncomingContext(ctx, metadata.Pairs(ForwardedForKey, "10.0.0.7"))
	if got := CallerAddress(ctx); got != "10.0.0.2 for 10.0.0.7" {
		t.Errorf("forwarded: %q", got)
	}
}
