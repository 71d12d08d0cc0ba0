package shared_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	firstDefinition  = "5/catalog/00000000000000001024/00000000000000000001"
	secondDefinition = "5/catalog/00000000000000001024/00000000000000000002"
)

// renamedConfig is config(0, 1) after a rename, which keeps the replica.
func renamedConfig() *metasrvpb.RegionConfig {
	c := config(0, 1)
	c.LeaderEpoch = 2
	c.ConfVersion = 2
	return c
}

func (s *script) holdSecondDefinition() {
	s.gate.Hold(func(call storetest.Call) bool { return call.Key == secondDefinition })
}

func TestRenamedRegionStaysOpenAndRefusesOldRoutes(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.open(config(0, 1))
		expectText(t, s.openTable(s.table(tableID, 2), renamedConfig()), "")
		s.expectReport("0@2 open")
		s.expect(t, "open 0@1")
		s.expectKeys(firstDefinition, secondDefinition)
		must(t, s.write(renamedConfig(), nothing))
		if _, ok := errors.AsType[*datanode.InvalidRouteError](s.write(config(0, 1), nothing)); !ok {
			t.Error("a write under the former name has got no invalid route")
		}
	})
}

func TestWritesUnderANewNameWaitForItsDefinition(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.open(config(0, 1))
		s.holdSecondDefinition()
		s.openTable(s.table(tableID, 2), renamedConfig())
		s.expectReport("0@2 opening")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := s.Write(ctx, routeOf(renamedConfig()), func(context.Context, *region) (int, error) { return 1, nil })
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a write returned %v", err)
		}
		s.gate.Release()
		must(t, s.write(renamedConfig(), nothing))
	})
}

func TestWritesDoNotWaitForADefinitionInTheSameEpoch(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.open(config(0, 1))
		s.holdSecondDefinition()
		s.openTable(s.table(tableID, 2), config(0, 1))
		must(t, s.write(config(0, 1), nothing))
		s.gate.Release()
		settle()
		s.expectKeys(firstDefinition, secondDefinition)
	})
}

// Another node may have owned the region between the two replicas.
func TestNewReplicaIsOpenedAlthoughItsTableHasChanged(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.open(config(0, 1))
		s.openTable(s.table(tableID, 2), config(0, 3))
		s.expect(t, "open 0@1", "close 0@1", "open 0@3")
	})
}

func TestEngineThatUsesNamesOpensARenamedRegionAgain(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.usesNames.Store(true)
		s.open(config(0, 1))
		s.openTable(s.table(tableID, 2), renamedConfig())
		s.expect(t, "open 0@1", "close 0@1", "open 0@2")
	})
}
