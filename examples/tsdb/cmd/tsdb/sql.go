package main

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/internal/security"
)

// sqlCommand holds the flags and output streams of "tsdb sql".
type sqlCommand struct {
	addr, database, execute, output string
	tls                             client.TLSFiles
	out, err                        io.Writer
}

func newSQLCommand() *cobra.Command {
	c := &sqlCommand{}
	cmd := &cobra.Command{
		Use:   "sql",
		Short: "Send SQL to a frontend",
		Long: `sql sends statements, separated by ';', to a frontend and prints what they return: those of -e, else those of
the standard input, where on a terminal it prompts for them. It stops at the first error with exit code 1; on a
terminal it goes on until exit or quit. In csv, NULL is \N.`,
		Example: `  tsdb sql -e "SELECT host, avg(busy) FROM cpu GROUP BY host"
  tsdb sql -o csv < report.sql`,
		Args: rejectStatementArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.out, c.err = cmd.OutOrStdout(), cmd.ErrOrStderr()
			return c.run(cmd.Context(), cmd.InOrStdin(), cmd.Flags().Changed("execute"))
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&c.addr, "addr", "127.0.0.1:4002", "MySQL address of a frontend")
	addTLSFlags(flags, &c.tls)
	flags.StringVarP(&c.execute, "execute", "e", "", "statements to execute")
	flags.StringVar(&c.database, "database", "public", "database that statements begin in")
	flags.StringVarP(&c.output, "output", "o", "table", "table, json or csv")
	return cmd
}

func (c *sqlCommand) run(ctx context.Context, in io.Reader, oneShot bool) error {
	if printers[c.output] == nil {
		return &usageError{fmt.Errorf("--output: %q is none of table, json, csv", c.output)}
	}
	connector, err := security.NewMySQLConnector(c.addr, c.database, c.tls)
	if err != nil {
		return &usageError{err}
	}
	db := sql.OpenDB(connector)
	defer db.Close()
	conn, err := db.Conn(ctx)
	if err != nil {
		return fmt.Errorf("connect to %s: %w", c.addr, err)
	}
	defer conn.Close() //nolint:errcheck // no writes are pending
	switch {
	case oneShot:
		return c.runScript(ctx, conn, strings.NewReader(c.execute))
	case isTerminal(in):
		return c.runPrompt(ctx, conn, in)
	}
	return c.runScript(ctx, conn, in)
}

func isTerminal(in io.Reader) bool {
	f, ok := in.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// readScript decodes a file by its byte order mark. Without one, the bytes stay as they are.
func readScript(in io.Reader) (string, error) {
	text, err := io.ReadAll(transform.NewReader(in, unicode.BOMOverride(transform.Nop)))
	if err != nil {
		return "", err
	}
	if slices.Contains(text[:min(len(text), 2)], 0) {
		return "", errors.New("the input looks like UTF-32, or UTF-16 without a byte order mark: save it as UTF-8")
	}
	return string(text), nil
}

// runScript reads statements from in and executes them until one fails.
func (c *sqlCommand) runScript(ctx context.Context, conn *sql.Conn, in io.Reader) error {
	text, err := readScript(in)
	if err != nil {
		return err
	}
	statements, rest := splitStatements(text)
	if strings.TrimSpace(rest) != "" {
		statements = append(statements, rest)
	}
	for _, s := range statements {
		if err := c.runStatement(ctx, conn, s); err != nil {
			return err
		}
	}
	return nil
}

// runPrompt runs the interactive prompt until the user exits, the input reaches EOF or ctx is done.
func (c *sqlCommand) runPrompt(ctx context.Context, conn *sql.Conn, in io.Reader) error {
	lines := make(chan string)
	// A read from a terminal can't be interrupted, so this goroutine runs until the process ends.
	go func() {
		defer close(lines)
		for s := bufio.NewScanner(in); s.Scan(); {
			lines <- s.Text()
		}
	}()
	_, _ = fmt.Fprintf(c.out, "Connected to %s. End statements with ';'; help shows more, exit leaves.\n", c.addr)
	pending := ""
	for {
		prompt := "tsdb> "
		if pending != "" {
			prompt = "   -> "
		}
		_, _ = fmt.Fprint(c.out, prompt)
		select {
		case <-ctx.Done():
			return nil
		case line, ok := <-lines:
			if !ok {
				return nil
			}
			var leave bool
			if pending, leave = c.handleLine(ctx, conn, pending, line); leave {
				return nil
			}
		}
	}
}

// promptHelp is printed when the user types "help" at the prompt.
const promptHelp = `Statements end with ';' and may have several lines. For example:
  SHOW TABLES;
  SELECT host, avg(busy) FROM cpu GROUP BY host;
exit or quit leaves.
`

// handleLine appends line to pending, the unfinished statement from earlier lines, and executes all
// complete statements. It returns the remaining text, and whether the user asked to exit.
func (c *sqlCommand) handleLine(ctx context.Context, conn *sql.Conn, pending, line string) (rest string, leave bool) {
	if pending == "" {
		switch strings.ToLower(strings.TrimRight(strings.TrimSpace(line), "; ")) {
		case "exit", "quit":
			return "", true
		case "help":
			_, _ = fmt.Fprint(c.out, promptHelp)
			return "", false
		}
	}
	statements, pending := splitStatements(pending + line + "\n")
	for _, s := range statements {
		if err := c.runStatement(ctx, conn, s); err != nil {
			_, _ = fmt.Fprintln(c.err, "error:", escapeControls(err.Error()))
		}
	}
	if strings.TrimSpace(pending) == "" {
		pending = ""
	}
	return pending, false
}

// queryKeywords is the set of keywords that start a row-returning statement.
var queryKeywords = map[string]bool{
	"select": true, "show": true, "describe": true, "desc": true, "explain": true, "with": true, "values": true,
	"table": true, "(": true,
}

func (c *sqlCommand) runStatement(ctx context.Context, conn *sql.Conn, statement string) error {
	if !queryKeywords[firstWord(statement)] {
		result, err := conn.ExecContext(ctx, statement)
		if err != nil {
			return err
		}
		if n, err := result.RowsAffected(); err == nil && c.output == "table" {
			_, err = fmt.Fprintf(c.out, "OK, %s affected\n", formatRowCount(n))
			return err
		}
		return nil
	}
	rows, err := conn.QueryContext(ctx, statement)
	if err != nil {
		return err
	}
	defer rows.Close()
	return errors.Join(printers[c.output](c.out, rows), rows.Err())
}

// firstWord returns the first word of a statement in lower case. It skips comments.
func firstWord(s string) string {
	for {
		s = strings.TrimSpace(s)
		switch {
		case strings.HasPrefix(s, "/*"):
			_, s, _ = strings.Cut(s[2:], "*/")
		case strings.HasPrefix(s, "--"), strings.HasPrefix(s, "#"):
			_, s, _ = strings.Cut(s, "\n")
		case strings.HasPrefix(s, "("):
			return "("
		default:
			end := strings.IndexFunc(s, func(r rune) bool { return r < 'A' || r > 'z' })
			switch {
			case end < 0:
				end = len(s)
			case end == 0:
				end = 1 // starts with a non-letter: return that byte, so the result is not empty
			}
			return strings.ToLower(s[:end])
		}
	}
}

// splitStatements splits text at each ';' outside quotes and comments. rest is the text after the
// last ';'. A CR that ends a line becomes LF, because only LF ends a comment for the server.
func splitStatements(text string) (statements []string, rest string) {
	begin, out := 0, []byte(text)
	for i := 0; i < len(text); i++ {
		switch {
		case text[i] == ';':
			if s := strings.TrimSpace(string(out[begin:i])); firstWord(s) != "" {
				statements = append(statements, s)
			}
			begin = i + 1
		case text[i] == '\r' && !strings.HasPrefix(text[i:], "\r\n"):
			out[i] = '\n'
		case strings.IndexByte("'\"`", text[i]) >= 0:
			i = endOfQuote(text, i)
		case startsLineComment(text, i):
			for i+1 < len(text) && !isLineEnd(text[i+1]) {
				i++
			}
		case strings.HasPrefix(text[i:], "/*"):
			_, after, _ := strings.Cut(text[i+2:], "*/")
			i = len(text) - len(after) - 1
		}
	}
	rest = string(out[begin:])
	if firstWord(rest) == "" && !strings.Contains(rest, "/*") {
		rest = ""
	}
	return statements, rest
}

func isLineEnd(c byte) bool { return c == '\n' || c == '\r' }

// startsLineComment reports whether text has # at index i, or -- before white space or at the start
// of a line.
func startsLineComment(text string, i int) bool {
	after, hasDashes := strings.CutPrefix(text[i:], "--")
	return text[i] == '#' || hasDashes && (after == "" || after[0] <= ' ' || i == 0 || isLineEnd(text[i-1]))
}

// endOfQuote returns the index of the closing quote for the opening quote at i, or len(text). A
// doubled (escaped) quote needs no special case, because it scans as two adjacent strings.
func endOfQuote(text string, i int) int {
	for k := i + 1; k < len(text); k++ {
		switch {
		case text[k] == '\\' && text[i] != '`':
			k++
		case text[k] == text[i]:
			return k
		}
	}
	return len(text)
}

// rejectStatementArgs rejects positional arguments, with a hint to pass the statement with -e.
func rejectStatementArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return &usageError{fmt.Errorf("%q is not understood after %q; a statement follows -e: %s -e %q",
		args[0], cmd.CommandPath(), cmd.CommandPath(), args[0])}
}
