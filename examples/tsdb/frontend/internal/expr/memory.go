package expr

import (
	"encoding/binary"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/types"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
)

// reserve reports whether the call may allocate so many bytes. Otherwise the call fails.
func (c *Call) reserve(bytes int64) bool {
	c.fail(budget.Reserve(c.ctx, bytes))
	return c.err == nil
}

// bytesPerNode is the memory for one element of a parsed document, path or pattern.
const bytesPerNode = 128

// workBytes estimates the memory that the function needs for the value of argument i.
func (c *Call) workBytes(i int) int64 {
	size := budget.Size(c.args[i].raw)
	switch text, _ := c.args[i].raw.(string); {
	case c.name == "in" || strings.HasPrefix(c.name, inRowsName):
		return 2 * size
	case len(text) < 1<<10:
	case i > 0 && (strings.Contains(c.name, "json") || strings.HasPrefix(c.name, "regexp")):
		return bytesPerNode * size
	case strings.Contains(c.name, "json") || strings.HasPrefix(c.name, "st_"):
		return 16*size + bytesPerNode*int64(strings.Count(text, ",")+strings.Count(text, "[")+6*strings.Count(text, "{"))
	}
	return 16 * size
}

// checkAllocations precedes a function of the engine. Some allocate far more than their arguments.
func (c *Call) checkAllocations() {
	if strings.HasSuffix(c.name, "fromwkb") && c.get(0) != nil {
		if _, ok := skipGeometry([]byte(c.bytes(0)), 0); !ok {
			c.fail(sql.ErrInvalidGISData.New(c.name))
		}
	}
}

const maxGeometryDepth = 100

// skipGeometry returns what follows the first geometry in well-known binary. It returns false if a
// count exceeds the data, because the engine allocates by the counts.
func skipGeometry(data []byte, depth int) (rest []byte, ok bool) {
	isBig, id, err := types.DeserializeWKBHeader(data)
	if err != nil || depth > maxGeometryDepth {
		return nil, false
	}
	var order binary.ByteOrder = binary.LittleEndian
	if isBig {
		order = binary.BigEndian
	}
	return skipParts(data[types.WKBHeaderSize:], id, order, depth)
}

func skipParts(data []byte, id uint32, order binary.ByteOrder, depth int) (rest []byte, ok bool) {
	if id == types.WKBPointID || len(data) < types.CountSize {
		return data[min(len(data), types.PointSize):], len(data) >= types.PointSize
	}
	rest, ok = data[types.CountSize:], true
	for count := order.Uint32(data); count > 0 && ok; count-- {
		switch id {
		case types.WKBLineID:
			rest, ok = skipParts(rest, types.WKBPointID, order, depth)
		case types.WKBPolyID:
			rest, ok = skipParts(rest, types.WKBLineID, order, depth)
		default:
			rest, ok = skipGeometry(rest, depth+1)
		}
	}
	return rest, ok
}
