package console

import (
	"context"
	"html/template"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/internal/mention"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// nodeNames has the names of the last successful read, which all pages share. Every role may read
// them. The zero value knows no name.
type nodeNames struct {
	byID atomic.Pointer[map[uint64]string]
}

func (n *nodeNames) of(id uint64) string {
	if byID := n.byID.Load(); byID != nil {
		return (*byID)[id]
	}
	return ""
}

func (n *nodeNames) set(list *metasrvpb.ListNodesResponse) {
	byID := map[uint64]string{}
	for _, listed := range nodesOf(list) {
		if name := listed.Name(); name != "" {
			byID[listed.ID()] = name
		}
	}
	n.byID.Store(&byID)
}

// withID returns a text such as "7 (db-2)".
func (n *nodeNames) withID(id uint64) string { return mention.NodeID(id, n.of(id)) }

// addTo adds the names to a text of metasrv. It is not for the texts of users.
func (n *nodeNames) addTo(text string) string { return mention.NodeNames(n.of).AddTo(text) }

func (n *nodeNames) templateFuncs() template.FuncMap {
	return template.FuncMap{"named": n.addTo, "nodeID": n.withID}
}

// refreshNodeNames reads the names again if they have expired. If the read is slow or fails, the
// page shows the previous names.
func (p *page) refreshNodeNames() {
	ctx, cancel := context.WithTimeout(p.ctx, refreshWait)
	defer cancel()
	request := &metasrvpb.ListNodesRequest{}
	if p.NoLeader != "" {
		request = stale(request)
	}
	policy := cachePolicy{ttlFactor: 200, maxTTL: 30 * time.Second}
	_, _ = p.cache.get(ctx, "node names", policy, func(ctx context.Context) (proto.Message, error) {
		list, err := p.cluster.ListNodes(ctx, request, grpc.MaxCallRecvMsgSize(maxResponseBytes))
		if err == nil {
			p.names.set(list)
		}
		return nil, err
	})
}
