package access

import (
	"google.golang.org/grpc"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ServeStream serves a stream if its caller may call the method. It checks the caller again with
// each message. So a stream ends soon after its token was revoked or has expired.
func (a *Authorizer) ServeStream(srv any, ss grpc.ServerStream, method string, handler grpc.StreamHandler) error {
	s := &checkedStream{ServerStream: ss, authorizer: a, method: method, sent: CredentialOf(ss.Context())}
	if _, err := a.Authorize(ss.Context(), method, s.sent); err != nil {
		return err
	}
	return handler(srv, s)
}

// checkedStream is a stream that checks its caller with each message.
type checkedStream struct {
	grpc.ServerStream
	authorizer *Authorizer
	method     string
	sent       Credential
	// named is set after the first heartbeat that names a node. Only RecvMsg uses it.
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
