package printable

import (
	"testing"
	"unicode"

	"golang.org/x/text/unicode/rangetable"
)

func TestCharactersAreThoseOfUnicode15(t *testing.T) {
	assigned := rangetable.Assigned("15.0.0")
	for r := rune(-1); r <= unicode.MaxRune+1; r++ {
		known := unicode.Is(assigned, r)
		if want := known && unicode.IsPrint(r); Is(r) != want {
			t.Fatalf("Is(%U) = %t, want %t", r, !want, want)
		}
		if want := known && unicode.IsGraphic(r); IsGraphic(r) != want {
			t.Fatalf("IsGraphic(%U) = %t, want %t", r, !want, want)
		}
	}
}
