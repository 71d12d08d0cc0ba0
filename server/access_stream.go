package server

import (
	"google.golang.org/grpc"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// serve serves a stream if its caller may call the method. It checks the caller again with each
// message. So a stream ends soon after its token was revoked or has expired.
func (g *gate) serve(srv any, ss grpc.ServerStream, method string, handler grpc.StreamHandler) error {
	s := &checkedStream{ServerStream: ss, gate: g, method: method, sent: credentialOf(ss.Context())}
	if _, err := g.admit(ss.Context(), method, s.sent); err != nil {
		return err
	}
	return handler(srv, s)
}

// checkedStream is a stream that checks its caller with each message.
type checkedStream struct {
	grpc.ServerStream
	gate   *gate
	method string
	sent   credential
	// named is set after the first heartbeat that names a node. Only RecvMsg uses it.
	named bool
}

func (s *checkedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	caller, err := s.gate.admit(s.Context(), s.method, s.sent)
	if err != nil {
		return err
	}
	if beat, is := m.(*metasrvpb.HeartbeatRequest); is && s.gate.authenticates {
		err = caller.ActsAs(beat, !s.named)
		s.named = s.named || beat.GetPeer() != nil
	}
	return err
}

func (s *checkedStream) SendMsg(m any) error {
	if _, err := s.gate.admit(s.Context(), s.method, s.sent); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}
