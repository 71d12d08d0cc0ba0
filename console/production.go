package console

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/production"
	"github.com/metasrv/metasrv/internal/production/inspect"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// memberDialer is a connection that can also reach a certain member.
type memberDialer interface {
	Member(*metasrvpb.Member) grpc.ClientConnInterface
}

type productionPage struct {
	*page
	production.Report
	// Note says why the report is missing.
	Note    string
	waivers []string
}

func showProduction(p *page) error {
	view := productionPage{page: p, waivers: strings.FieldsFunc(p.Param("waive"), func(r rune) bool { return r == ',' })}
	if err := production.ValidateWaivers(view.waivers); err != nil {
		return metasrv.InvalidArgument("", "%v", err)
	}
	source := inspect.Source{Cluster: sharedConn{p.conn, &p.cache, ""}, Member: p.connsTo, Role: p.Caller.GetRole(), Timeout: callTimeout}
	if facts, err := source.Facts(p.ctx); err != nil {
		view.Note = reasonOf(err)
	} else {
		view.Report = production.Check(facts, view.waivers)
	}
	return p.render("production", "Production", view)
}

func (c *console) connsTo(m *metasrvpb.Member) []grpc.ClientConnInterface {
	conn := c.conn
	if dialer, ok := conn.(memberDialer); ok {
		conn = dialer.Member(m)
	}
	return []grpc.ClientConnInterface{sharedConn{conn, &c.cache, m.GetId()}}
}

// Command returns a subcommand of "metactl production" with the waivers of the page.
func (v productionPage) Command(name string) string {
	if len(v.waivers) == 0 {
		return "metactl production " + name
	}
	return "metactl production " + name + " --waive " + strings.Join(v.waivers, ",")
}

// ToggleWaiver returns a link to this page with the item waived, or not waived any more.
func (v productionPage) ToggleWaiver(item string) string {
	waivers := slices.DeleteFunc(slices.Clone(v.waivers), func(name string) bool { return name == item })
	if len(waivers) == len(v.waivers) {
		waivers = append(waivers, item)
	}
	return v.With("waive", strings.Join(waivers, ","))
}

// sharedConn lets viewers share the reads of a connection.
type sharedConn struct {
	grpc.ClientConnInterface
	cache *cache
	// member is empty unless the connection leads to one member.
	member string
}

// Invoke implements grpc.ClientConnInterface.
func (c sharedConn) Invoke(ctx context.Context, method string, request, reply any, options ...grpc.CallOption) error {
	query := request.(proto.Message)
	result := reply.(proto.Message)
	encoded, _ := proto.Marshal(query) // the call reports an invalid request
	fresh := result.ProtoReflect().New().Interface()
	shared, err := c.cache.get(ctx, method+" "+c.member+" "+string(encoded), policyOf(query), func(ctx context.Context) (proto.Message, error) {
		return fresh, c.ClientConnInterface.Invoke(ctx, method, query, fresh, options...)
	})
	if err == nil {
		proto.Merge(result, shared)
	}
	return err
}
