package simulatecmd

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
)

var metactl = ctltest.Command(NewScenario)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
