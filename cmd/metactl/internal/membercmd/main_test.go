package membercmd

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
)

var metactl = ctltest.Command(New)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
