package replicatedtest

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/nodehealth"
)

func TestAwaitOutlastsAProbation(t *testing.T) {
	suite.E2E(t) // so that make test need not link the package
	synctest.Test(t, func(t *testing.T) {
		flapping := nodehealth.Finding{Node: 3, Cause: nodehealth.Flapping}
		const want = nodehealth.MaxFlapProbation + time.Second
		began := time.Now()
		c := &Cluster{t: t}
		c.await("wait", func(context.Context) error {
			switch waited := time.Since(began); {
			case waited < nodehealth.MaxFlapProbation:
				return errors.New(flapping.String())
			case waited < want:
				return errors.New("the replica is not in sync")
			}
			return nil
		})
		if took := time.Since(began); took != want {
			t.Errorf("await has returned after %s", took)
		}
	})
}
