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
		began := time.Now()
		c := &Cluster{t: t}
		c.await("wait", func(context.Context) error {
			if time.Since(began) < nodehealth.MaxFlapProbation {
				return errors.New(flapping.String())
			}
			return nil
		})
		if took := time.Since(began); took != nodehealth.MaxFlapProbation {
			t.Errorf("await has returned after %s", took)
		}
	})
}
