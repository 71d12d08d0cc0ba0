package datanode

import (
	"context"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// schemaWorld is a world whose tables can be changed.
type schemaWorld struct{ *world }

func simulateSchemas(t *testing.T, test func(w schemaWorld)) {
	t.Helper()
	simulate(t, func(w *world) {
		w.m.Close()
		cfg := w.m.cfg
		cfg.Store = schemaWorld{w}
		w.m = NewManager(cfg)
		defer w.m.Close()
		w.m.Start()
		test(schemaWorld{w})
	})
}

func (w schemaWorld) SetTable(_ context.Context, _ metasrv.RegionID, table *metasrvpb.Table) error {
	w.locked(func() { w.state.Table = table })
	return nil
}

func schemaAt(version, lowest uint64) *metasrvpb.SetSchema {
	return &metasrvpb.SetSchema{TableId: 1024, Schema: &metasrvpb.TableSchema{Version: version, MinVersion: lowest, PrimaryKey: []string{"k"}}}
}

func (w schemaWorld) setSchema(version, lowest uint64) {
	w.want("schema", w.m.Instruct(w.t.Context(), &metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_SetSchema{SetSchema: schemaAt(version, lowest)}}), nil)
}

func routeWithSchema(version uint64) *Route {
	route := routeIn(2)
	route.SchemaVersion = version
	return route
}

func (w schemaWorld) writeWith(version uint64) error {
	return w.m.Write(w.t.Context(), routeWithSchema(version), func(Append) error { return nil })
}

func TestRequestsNameASchema(t *testing.T) {
	simulateSchemas(t, func(w schemaWorld) {
		w.promote(configWith(2, 1))
		w.want("before any change", w.writeWith(1), nil)
		w.setSchema(4, 3)
		w.setSchema(2, 0) // a late instruction
		w.want("any version", w.writeWith(0), nil)
		w.wantInvalidRoute("before a drop", w.writeWith(2))
		w.want("before an addition", w.writeWith(3), nil)
		w.want("a version that never comes", w.writeWith(5), ErrSchemaBehind)
		time.AfterFunc(schemaTimeout/2, func() { w.setSchema(5, 3) })
		w.want("a version that comes late", w.writeWith(5), nil)
		w.wantInvalidRoute("a drop during a read", w.m.Read(w.t.Context(), routeWithSchema(5), func() error {
			w.setSchema(6, 6)
			return nil
		}))
	})
}

func TestColumnIsDroppedWhileAWriteWaits(t *testing.T) {
	simulateSchemas(t, func(w schemaWorld) {
		w.latency, w.follower = time.Second/4, func(end Position) (*Ack, error) {
			return &Ack{LogEpoch: end.Epoch, LogSequence: end.Seq, SchemaVersion: w.progress.Route.SchemaVersion}, nil
		}
		w.promote(configWith(2, 1, inSync()))
		time.AfterFunc(w.latency/2, func() { w.setSchema(2, 2) })
		w.wantInvalidRoute("write", w.writeWith(1))
	})
}

func TestFollowerNeedsItsLeadersSchema(t *testing.T) {
	simulateSchemas(t, func(w schemaWorld) {
		route := routeWithSchema(3)
		follow := func() error {
			_, err := w.m.Follow(w.t.Context(), route, func() error { return nil })
			return err
		}
		w.want("without the schema", follow(), ErrSchemaBehind)
		route.Schema = schemaAt(3, 0)
		w.want("with the schema", follow(), nil)
		w.setSchema(4, 4)
		w.want("ahead of the leader", follow(), nil)
	})
}

func TestFollowerThatIgnoresSchemasLeaves(t *testing.T) {
	simulateSchemas(t, func(w schemaWorld) {
		w.promote(configWith(2, 1, inSync()))
		w.setSchema(2, 0)
		w.want("write", w.write(func() { t.Error("a row is stored before the follower has its schema") }), ErrFollowerFailed)
		w.wantAsked(0, "[[1]]")
	})
}
