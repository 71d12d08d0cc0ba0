package engine

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"reflect"
	"strings"

	gms "github.com/dolthub/go-mysql-server"
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/syntax"
)

// headerBytes is the size of a packet's header: three bytes of length, and the sequence number.
const headerBytes = 4

// gate reads the commands of a connection, and passes on those within the limits. A handler would
// be too late: the protocol library first buffers a command of any size, and parses a prepared
// statement.
type gate struct {
	conn     *mysql.Conn
	limits   StatementLimits
	account  *budget.Account
	prepared *gms.PreparedDataCache
	source   bufio.Reader
	// packets has the unread part of the current command.
	packets net.Buffers
	// opensCursor is true if later commands fetch the result of the current command.
	opensCursor bool
}

func gateOf(c *mysql.Conn) *gate { return c.ClientData.(*gate) }

// Read implements io.Reader.
func (g *gate) Read(p []byte) (int, error) {
	for len(g.packets) == 0 {
		g.account.Release()
		if err := g.receive(); err != nil {
			return 0, err
		}
	}
	n, _ := g.packets.Read(p) // its only error marks the end of the command
	return n, nil
}

// receive reads one command, with the long parameters that precede it. If that exceeds a limit,
// receive discards it and responds with the error.
func (g *gate) receive() error {
	var refusal error
	var size int64
	var command byte
	for first := 0; ; {
		header, err := g.source.Peek(headerBytes)
		if err != nil {
			return err
		}
		length, sequence := int(binary.LittleEndian.Uint32(header)&mysql.MaxPacketSize), header[3]
		if command == 0 && length > 0 {
			if header, err = g.source.Peek(headerBytes + 1); err != nil {
				return err
			}
			command, first = header[headerBytes], len(g.packets)
		}
		if size += int64(length); refusal == nil {
			refusal = g.checkSize(size)
		}
		if err := g.readPacket(length, refusal == nil); err != nil {
			return err
		}
		if length == mysql.MaxPacketSize {
			continue
		}
		if command == mysql.ComStmtSendLongData { // it has no response
			command = 0
			continue
		}
		if refusal == nil {
			refusal = g.admit(command, g.packets[first:], size)
		}
		if refusal == nil {
			if command == mysql.ComPrepare {
				g.packets[first] = parsable(g.packets[first])
			}
			return nil
		}
		g.packets = nil
		return writeError(g.conn, sequence+1, refusal)
	}
}

// parsable applies syntax.MakeParsable to a statement to prepare, if that fits into one packet.
func parsable(packet []byte) []byte {
	payload := syntax.MakeParsable(string(packet[headerBytes:]))
	if len(payload) >= mysql.MaxPacketSize {
		return packet
	}
	return append(binary.LittleEndian.AppendUint32(nil, uint32(len(payload))), payload...)
}

func (g *gate) checkSize(size int64) error {
	if size > g.limits.MaxBytes {
		return sqlError(mysql.ERNetPacketTooLarge, "08S01", "the statement has more than %d bytes (--max-sql-size): split it", g.limits.MaxBytes)
	}
	return g.account.Reserve(2 * size)
}

func (g *gate) readPacket(length int, keep bool) error {
	if !keep {
		g.packets = nil
		g.account.Release()
		_, err := g.source.Discard(headerBytes + length)
		return err
	}
	packet := make([]byte, headerBytes+length)
	g.packets = append(g.packets, packet)
	_, err := io.ReadFull(&g.source, packet)
	return err
}

// admit checks a complete command, and reserves the memory to parse it.
func (g *gate) admit(command byte, packets [][]byte, size int64) error {
	payload := packets[0][headerBytes:] // the command, the id of a prepared statement, and flags
	if command == mysql.ComStmtClose && len(payload) > 4 {
		g.closeStatement(binary.LittleEndian.Uint32(payload[1:]))
	}
	g.opensCursor = command == mysql.ComStmtExecute && len(payload) > 5 && payload[5] != mysql.NoCursor
	if command != mysql.ComQuery && command != mysql.ComPrepare {
		return g.account.Admit(size * syntax.BytesPerByte)
	}
	var text strings.Builder
	text.Grow(int(size))
	for _, packet := range packets {
		text.Write(packet[headerBytes:])
	}
	cost := syntax.Measure(text.String()[1:], g.limits.MaxDepth)
	switch {
	case cost.Depth > g.limits.MaxDepth:
		return sqlError(erStackOverrun, "HY000",
			"the statement is more than %d levels deep (--max-sql-depth): shorten its chains of operators, joins or unions", g.limits.MaxDepth)
	case cost.HidesOperand:
		return sqlError(mysql.ERParseError, "42000", "a--1 is ambiguous: write a - -1 to subtract, or a space after -- for a comment")
	case cost.HidesLines:
		return sqlError(mysql.ERParseError, "42000", "a comment hides the rest of the statement, because its line ends in CR: end lines with LF or CRLF")
	}
	return g.account.Admit(cost.Bytes + cost.StackBytes)
}

// keepStatement counts a prepared statement against the memory budget.
func (g *gate) keepStatement(p *mysql.PrepareData) error {
	return g.account.Keep(fmt.Sprint(p.StatementID), syntax.Measure(p.PrepareStmt, g.limits.MaxDepth).Bytes)
}

// closeStatement frees a prepared statement. The engine would keep it until the connection ends.
func (g *gate) closeStatement(id uint32) {
	if p := g.conn.PrepareData[id]; p != nil {
		g.prepared.UncacheStmt(g.conn.ConnectionID, sql.RemoveSpaceAndDelimiter(p.PrepareStmt, ';'))
		delete(g.conn.PrepareData, id)
		_ = g.account.Keep(fmt.Sprint(id), 0) // only growth is refused
	}
}

// writeError sends an error packet.
func writeError(c *mysql.Conn, sequence byte, err error) error {
	e := sql.CastSQLError(err)
	payload := fmt.Appendf(binary.LittleEndian.AppendUint16([]byte{mysql.ErrPacket}, uint16(e.Num)), "#%s%.512s", e.State, e.Message)
	header := binary.LittleEndian.AppendUint32(nil, uint32(len(payload))|uint32(sequence)<<24)
	_, err = c.Conn.Write(append(header, payload...))
	return err
}

// abortResult ends a result with an error packet, and discards the end that the protocol library
// writes. Given the error, the library would close the connection without a message.
func abortResult(c *mysql.Conn, cause error) error {
	writer := (*bufio.Writer)(privateField(c, "bufferedWriter").UnsafePointer())
	if writer == nil || writer.Flush() != nil {
		return cause
	}
	writer.Reset(io.Discard)
	return writeError(c, byte(privateField(c, "sequence").Uint()), cause)
}

// privateField returns a field of c for which the protocol library has no accessor.
func privateField(c *mysql.Conn, name string) reflect.Value {
	return reflect.ValueOf(c).Elem().FieldByName(name)
}
