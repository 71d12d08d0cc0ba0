package pipeline

import (
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv/server/internal/admit"
)

// A port without deadlines keeps the earlier server waiting for a connection after a change of the
// limit of streams. The servers must stop all the same.
func TestStopAfterChangeOfStreams(t *testing.T) {
	for name, graceful := range map[string]bool{"graceful": true, "at once": false} {
		t.Run(name, func(t *testing.T) {
			port := listenForCallers(t, &admit.ConnTracker{})
			accepting := make(chan struct{}, 8)
			port.Listener = plainListener{port.Listener, accepting}
			g := NewReloadableServer(port, 1, func(streams uint32) *grpc.Server { return grpc.NewServer(grpc.MaxConcurrentStreams(streams)) })
			served := make(chan error, 1)
			go func() { served <- g.Serve() }()
			<-accepting
			g.SetMaxConcurrentStreams(2)
			stopped := make(chan struct{})
			go func() {
				g.Stop(graceful)
				g.Stop(false)
				close(stopped)
			}()
			select {
			case <-stopped:
			case <-time.After(time.Minute):
				t.Fatal("the servers don't stop")
			}
			if err := <-served; err != nil {
				t.Error(err)
			}
		})
	}
}

// The earlier server may accept a connection just after a change of the limit of streams. That
// connection is new, so the next server must serve it.
func TestConnectionAfterChangeOfStreamsGoesToTheNextServer(t *testing.T) {
	port := listenForCallers(t, &admit.ConnTracker{})
	accepting := make(chan struct{}, 8)
	port.Listener = plainListener{port.Listener, accepting}
	g := NewReloadableServer(port, 1, func(streams uint32) *grpc.Server {
		server := grpc.NewServer()
		if streams == 2 {
			healthpb.RegisterHealthServer(server, health.NewServer())
		}
		return server
	})
	served := make(chan error, 1)
	go func() { served <- g.Serve() }()
	<-accepting
	g.SetMaxConcurrentStreams(2)
	conn, err := grpc.NewClient(port.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{}); err != nil {
		t.Errorf("the earlier server has served: %v", err)
	}
	g.Stop(false)
	if err := <-served; err != nil {
		t.Error(err)
	}
}

// plainListener is a listener without deadlines. It reports each call of Accept.
type plainListener struct {
	net.Listener
	accepting chan<- struct{}
}

func (l plainListener) Accept() (net.Conn, error) {
	l.accepting <- struct{}{}
	return l.Listener.Accept()
}

// listenForCallers opens a port whose connections c tracks.
func listenForCallers(t *testing.T, c *admit.ConnTracker) admit.Listener {
	t.Helper()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = port.Close() })
	return c.Track(port)
}
