package expr

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/dolthub/go-mysql-server/sql/types"
)

var (
	multiPointPattern = regexp.MustCompile(`MULTIPOINT\([^()]+\)`)
	pointBrackets     = strings.NewReplacer("(", "((", ",", "),(", ")", "))")
	scientificPattern = regexp.MustCompile(`[\d.]+e[-+]\d+`)
)

// spatial calls a spatial function of the engine, and corrects or refuses its known faults.
func spatial(c *Call) Value {
	result := builtin(c)
	for i, a := range c.args {
		if !a.isGeometry || result == nil {
			continue
		}
		switch srid, _, _, err := types.DeserializeEWKBHeader([]byte(c.bytes(i))); {
		case err != nil:
			return c.fail(err)
		case c.name == "st_distance" && hasLines(toEngine(c.get(i), a.shape)) && result != Value(0.0):
			return c.refuse("of other geometries than points", "compute it in the client")
		case srid == types.GeoSpatialSRID && slices.Contains([]string{"st_x", "st_y", "st_length"}, c.name):
			return c.refuse("of geographic coordinates", "use ST_SRID(…, 0) for a plane whose X is the longitude")
		}
	}
	switch v := result.(type) {
	case string: // well-known text
		return scientificPattern.ReplaceAllStringFunc(multiPointPattern.ReplaceAllStringFunc(v, pointBrackets.Replace), func(number string) string {
			f, _ := strconv.ParseFloat(number, 64) // the engine has formatted it
			return FormatFloat(f)
		})
	case types.JSONDocument: // its arrays have Go types of their own
		text, err := json.Marshal(v.Val)
		c.fail(cmp.Or(err, json.Unmarshal(text, &v.Val)))
		return v
	}
	return result
}

// hasLines reports whether a geometry has more than points. The engine measures only to vertices.
func hasLines(geometry Value) bool {
	switch g := geometry.(type) {
	case types.Point, types.MultiPoint:
		return false
	case types.GeomColl:
		return slices.ContainsFunc(g.Geoms, func(part types.GeometryValue) bool { return hasLines(part) })
	}
	return true
}
