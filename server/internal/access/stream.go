package access

import (
	"google.golang.org/grpc"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ServeStream authorizes the caller and runs handler. It reauthorizes on every message, so the
// stream fails soon after its token is revoked or expires.
func (a *Authorizer) ServeStream(srv any, ss grpc.ServerStream, method string, handler grpc.StreamHandler) error {
	s := &checkedStream{ServerStream: ss, authorizer: a, method: method, sent: CredentialOf(ss.Context())}
	if _, err := a.Authorize(ss.Context(), method, s.sent); err != nil {
		return err
	}
	return handler(srv, s)
}

// checkedStream is a stream that reauthorizes its caller on every message.
type checkedStream struct {
	grpc.ServerStream
	authorizer *Authorizer
	method     string
	sent       Credential
	// named is set after the first heartbeat that contains a node id. Only RecvMsg accesses it.
	named bool
}

func (s *checkedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	caller, err := s.authorizer.Authorize(s.Context(), s.method, s.sent)
	if err != nil {
		return err
	}
	if beat, is := m.(*metasrvpb.HeartbeatRequest); is && s.authorizer.enabled {
		err = caller.ActsAs(beat, !s.named)
		s.named = s.named || beat.GetPeer() != nil
	}
	return err
}

func (s *checkedStream) SendMsg(m any) error {
	if _, err := s.authorizer.Authorize(s.Context(), s.method, s.sent); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}
