package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// declinedError means that a change was not made, because the user did not confirm it, or
// has set a condition that doesn't hold.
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

// confirmTable asks for the name of a table, and returns the id that the table had before the
// question. The request must name that id. ask prints the question about the described table.
func (a *app) confirmTable(ctx context.Context, name metasrv.TableName, ask func(table string), declined string) (id uint64, err error) {
	err = a.withClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		_, route, err := a.fetchTableRoute(ctx, c, name)
		if id = route.GetTable().GetId(); err == nil {
			ask(fmt.Sprintf("%s (id %d, %s)", name, id, output.Plural(uint64(len(route.RegionRoutes)), "region")))
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	a.confirmedTable = true
	return id, a.confirm(name.Table, declined)
}

// pinTable returns confirmedID, or else the id of the table that has the name now. A retry of the
// request then can't reach another table.
func pinTable(ctx context.Context, c *client.Client, name *metasrvpb.TableName, confirmedID uint64) uint64 {
	if confirmedID != 0 {
		return confirmedID
	}
	resp, _ := c.Catalog().GetTable(ctx, &metasrvpb.GetTableRequest{TableName: name}) // the request fails too
	return resp.GetTable().GetId()
}
