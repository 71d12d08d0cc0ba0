package router

import (
	"errors"
	"fmt"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// StoredRoute is an encoded route of a table. Lists read many routes and decode only a few of them.
type StoredRoute struct {
	Table metasrv.TableID
	// Value is the stored record.
	Value []byte
}

// StoredBehind returns the routes of all tables in any state whose ids are greater than id, in the
// order of their ids. It ends after an error.
func StoredBehind(v state.View, id metasrv.TableID) iter.Seq2[StoredRoute, error] {
	return func(yield func(StoredRoute, error) bool) {
		for key, value := range v.Ascend(routeKey(id+1), RouteStop) {
			table, err := TableOfRoute(key)
			if !yield(StoredRoute{Table: table, Value: value}, err) || err != nil {
				return
			}
		}
	}
}

// Stored returns the route of a table in any state. Its Value is nil if there is no such table.
func Stored(v state.View, id metasrv.TableID) StoredRoute {
	return StoredRoute{Table: id, Value: routeValue(v, id)}
}

var errFound = errors.New("found")

// Names reports whether the route has a replica on a node, even a dropped one.
func (r StoredRoute) Names(node metasrv.NodeID) bool {
	err := r.eachRegion(func(region []byte) error {
		return state.EachField(region, func(number protowire.Number, _ uint64, replica []byte) error {
			if number != regionReplicasField {
				return nil
			}
			if on, _ := state.Field(replica, replicaNodeField); on == uint64(node) {
				return errFound
			}
			return nil
		})
	})
	return errors.Is(err, errFound)
}

// Regions returns the number of regions of the route.
func (r StoredRoute) Regions() int {
	n := 0
	_ = r.eachRegion(func([]byte) error { n++; return nil })
	return n
}

func (r StoredRoute) eachRegion(f func(region []byte) error) error {
	return state.EachField(r.Value, func(number protowire.Number, _ uint64, region []byte) error {
		if number != regionsField {
			return nil
		}
		return f(region)
	})
}

// Decode decodes the route into a record and reuses the memory of its old content.
func (r StoredRoute) Decode(route *storagepb.RouteRecord) error {
	if err := state.DecodeAgain(r.Value, route); err != nil {
		return fmt.Errorf("%s: %w", routeKey(r.Table), err)
	}
	return nil
}
