package auth_test

import (
	"errors"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestFromCertificate(t *testing.T) {
	for name, c := range map[string]struct {
		commonName   string
		roles, nodes []string
		want         auth.Caller
		known, fails bool
	}{
		"operator":           {"ann", []string{"operator"}, nil, auth.Caller{Name: "ann", Role: auth.Operator}, true, false},
		"any datanode":       {"d", []string{"datanode"}, nil, auth.Caller{Name: "d", Role: auth.Datanode}, true, false},
		"one datanode":       {"d", []string{"datanode"}, []string{"7"}, auth.Caller{Name: "d", Role: auth.Datanode, Node: 7}, true, false},
		"no role":            {"ann", nil, []string{"7"}, auth.Caller{}, false, false},
		"unknown role":       {"ann", []string{"root"}, nil, auth.Caller{}, false, true},
		"two roles":          {"ann", []string{"reader", "admin"}, nil, auth.Caller{}, false, true},
		"no name":            {"", []string{"reader"}, nil, auth.Caller{}, false, true},
		"node 0":             {"d", []string{"datanode"}, []string{"0"}, auth.Caller{}, false, true},
		"no number":          {"d", []string{"datanode"}, []string{"x"}, auth.Caller{}, false, true},
		"two nodes":          {"d", []string{"datanode"}, []string{"1", "2"}, auth.Caller{}, false, true},
		"node of an admin":   {"a", []string{"admin"}, []string{"1"}, auth.Caller{}, false, true},
		"empty role":         {"a", []string{""}, nil, auth.Caller{}, false, true},
		"role in wrong case": {"a", []string{"Admin"}, nil, auth.Caller{}, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			if c.known {
				c.want.Proof = metasrvpb.Proof_PROOF_CERTIFICATE
			}
			got, known, err := auth.FromCertificate(c.commonName, c.roles, c.nodes)
			if got != c.want || known != c.known || c.fails != errors.Is(err, metasrv.ErrUnauthenticated) {
				t.Errorf("%+v, %t, %v", got, known, err)
			}
		})
	}
}

func TestActsAs(t *testing.T) {
	beat := func(id uint64, role metasrvpb.NodeRole) *metasrvpb.HeartbeatRequest {
		return &metasrvpb.HeartbeatRequest{Peer: &metasrvpb.Peer{Id: id}, Node: &metasrvpb.NodeInfo{Role: role}}
	}
	unnamed := &metasrvpb.HeartbeatRequest{Peer: &metasrvpb.Peer{Id: 7}}
	const datanode, frontend = metasrvpb.NodeRole_NODE_ROLE_DATANODE, metasrvpb.NodeRole_NODE_ROLE_FRONTEND
	for name, c := range map[string]struct {
		caller  auth.Caller
		beat    *metasrvpb.HeartbeatRequest
		later   bool
		allowed bool
	}{
		"datanode":                          {auth.Caller{Role: auth.Datanode}, beat(7, datanode), false, true},
		"GreptimeDB datanode":               {auth.Caller{Role: auth.Datanode}, unnamed, false, true},
		"own node":                          {auth.Caller{Role: auth.Datanode, Node: 7}, beat(7, datanode), false, true},
		"another node":                      {auth.Caller{Role: auth.Datanode, Node: 8}, beat(7, datanode), false, false},
		"another node later":                {auth.Caller{Role: auth.Datanode, Node: 8}, unnamed, true, false},
		"datanode as frontend":              {auth.Caller{Role: auth.Datanode}, beat(7, frontend), false, false},
		"frontend":                          {auth.Caller{Role: auth.Frontend}, beat(7, frontend), false, true},
		"frontend later":                    {auth.Caller{Role: auth.Frontend}, unnamed, true, true},
		"frontend as datanode":              {auth.Caller{Role: auth.Frontend}, beat(7, datanode), false, false},
		"frontend as datanode later":        {auth.Caller{Role: auth.Frontend}, beat(7, datanode), true, false},
		"frontend as a GreptimeDB datanode": {auth.Caller{Role: auth.Frontend}, unnamed, false, false},
		"admin":                             {auth.Caller{Role: auth.Admin}, beat(7, datanode), false, true},
		"handshake of a GreptimeDB client":  {auth.Caller{Role: auth.Frontend}, &metasrvpb.HeartbeatRequest{}, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			err := c.caller.CheckNodeIdentity(c.beat, !c.later)
			if c.allowed != (err == nil) || err != nil && !errors.Is(err, metasrv.ErrPermissionDenied) {
				t.Errorf("%v, want allowed %t", err, c.allowed)
			}
		})
	}
}
