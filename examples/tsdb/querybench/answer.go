package main

import (
	"context"
	"fmt"
	"math"
)

// tolerance is the allowed relative difference of values. A sum of floats depends on its order.
const tolerance = 1e-12

// point is a row of an answer.
type point struct {
	host, time string
	value      float64
}

func (d database) answer(ctx context.Context, q query) ([]point, error) {
	rows, err := d.conn.QueryContext(ctx, q.statement)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }() // rows.Err reports any error
	var points []point
	for rows.Next() {
		var p point
		if err := rows.Scan(&p.host, &p.time, &p.value); err != nil {
			return nil, err
		}
		points = append(points, p)
	}
	return points, rows.Err()
}

// checkAnswer returns an error that names the first difference from MariaDB's answer.
func checkAnswer(got, want []point) error {
	if len(got) != len(want) {
		return fmt.Errorf("the answer has %d rows, MariaDB's has %d", len(got), len(want))
	}
	for i, w := range want {
		g := got[i]
		if near := math.Abs(g.value-w.value) <= tolerance*math.Abs(w.value); !near || g.host != w.host || g.time != w.time {
			return fmt.Errorf("row %d is %v, MariaDB has %v", i+1, g, w)
		}
	}
	return nil
}
