package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
)

// declinedError means that a change was not made, because the user did not confirm it.
type declinedError struct{ msg string }

func (e *declinedError) Error() string { return e.msg }

// confirm reads a line from standard input, and returns nil if it equals word. Any other input
// yields a declinedError with the given message.
func (a *app) confirm(word, declinedMessage string) error {
	line, err := bufio.NewReader(a.in).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the confirmation: %w", err)
	}
	if strings.TrimSpace(line) != word {
		return &declinedError{declinedMessage}
	}
	return nil
}
