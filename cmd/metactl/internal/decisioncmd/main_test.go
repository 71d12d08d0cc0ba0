package decisioncmd

import (
	"os"
	"testing"

	"github.com/spf13/cobra"
	"go.uber.org/goleak"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
)

var metactl = ctltest.Command(func(env *ctl.Env) *cobra.Command { return New(env, os.Getenv) })

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
