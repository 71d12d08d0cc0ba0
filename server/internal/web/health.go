package web

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/monitor"
)

// forwardTimeout exceeds the time that the metasrv leader may take to evaluate the health.
const forwardTimeout = 7 * time.Second

// NewHealth returns the handler of monitor.HealthPath. A follower asks the metasrv leader through
// conn, because the client of a proxy can't follow a redirect to another member.
func NewHealth(m *monitor.Monitor, conn grpc.ClientConnInterface) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		leader := m.RemoteLeaderID()
		if leader == "" {
			m.HealthHandler().ServeHTTP(w, r)
			return
		}
		result, err := forwardHealth(r, conn)
		if next := m.RemoteLeaderID(); err != nil && next != "" && next != leader { // a hung leader was replaced
			leader = next
			result, err = forwardHealth(r, conn)
		}
		if err != nil {
			// A direct client may reach a leader that this member can't. A leader that refuses the
			// call, as earlier releases do, has the status on its HTTP port.
			unreachable := slices.Contains([]codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted, codes.Internal}, status.Code(err))
			if !unreachable || len(forwardedClients(r)) == 0 || m.RemoteLeaderID() == "" {
				m.HealthHandler().ServeHTTP(w, r)
				return
			}
			p := health.LeaderUnreachable(fmt.Sprintf("this member can't ask the metasrv leader %s: %s", leader, status.Convert(err).Message()))
			result = health.Evaluate(health.Cluster{ProbeProblems: []health.Problem{p}, Now: time.Now()})
		}
		monitor.WriteHealth(w, result)
	})
}

// forwardHealth calls GetHealth with the credentials of r.
func forwardHealth(r *http.Request, conn grpc.ClientConnInterface) (result health.Status, _ error) {
	ctx, cancel := context.WithTimeout(access.WithHTTPClient(r.Context(), clientOf(r)), forwardTimeout)
	defer cancel()
	for _, value := range r.Header.Values(access.AuthorizationKey) {
		ctx = metadata.AppendToOutgoingContext(ctx, access.AuthorizationKey, value)
	}
	response, err := metasrvpb.NewClusterClient(conn).GetHealth(ctx, &metasrvpb.GetHealthRequest{})
	if err != nil {
		return result, err
	}
	// The response has each field of the status under the same JSON name.
	text, err := protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(response)
	if err == nil {
		err = json.Unmarshal(text, &result)
	}
	return result, err
}
