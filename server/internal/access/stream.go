package access

import (
	"google.golang.org/grpc"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ServeStream authorizes the caller and runs handler. It reauthorizes on every message, so the
// stream fails soon after its token is revoked or expires.
func (a *Authorizer) ServeStream(srv any, ss grpc.ServerStream, method string, handler grpc.StreamHandler) error {
	s := &authorizedStream{ServerStream: ss, authorizer: a, method: method, credential: CredentialOf(ss.Context())}
	if _, err := a.Authorize(ss.Context(), method, s.credential); err != nil {
		return err
	}
	return handler(srv, s)
}

// authorizedStream is a stream that reauthorizes its caller on every message.
type authorizedStream struct {
	grpc.ServerStream
	authorizer *Authorizer
	method     string
	credential Credential
	// nodeIdentified is set after the first heartbeat that contains a node id. Only RecvMsg
	// accesses it.
	nodeIdentified bool
}

func (s *authorizedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	caller, err := s.authorizer.Authorize(s.Context(), s.method, s.credential)
	if err != nil {
		return err
	}
	if beat, is := m.(*metasrvpb.HeartbeatRequest); is && s.authorizer.enabled {
		err = caller.CheckNodeIdentity(beat, !s.nodeIdentified)
		s.nodeIdentified = s.nodeIdentified || beat.GetPeer() != nil
	}
	return err
}

func (s *authorizedStream) SendMsg(m any) error {
	if _, err := s.authorizer.Authorize(s.Context(), s.method, s.credential); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}
