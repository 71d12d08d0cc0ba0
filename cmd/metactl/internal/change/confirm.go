package change

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
)

// Confirm reads a line from standard input, and returns nil if it equals word. Any other input
// yields a failure.DeclinedError with the given message.
func Confirm(env *ctl.Env, word, declinedMessage string) error {
	line, err := bufio.NewReader(env.In).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the confirmation: %w", err)
	}
	if strings.TrimSpace(line) != word {
		return &failure.DeclinedError{Msg: declinedMessage}
	}
	return nil
}
