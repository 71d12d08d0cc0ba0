package main

// objectLogChecks are the rules of internal/objectlog/DESIGN.md.
var objectLogChecks = []safetyCheck{
	objectLogCheck("a batch is acknowledged only after its creation", "log.go",
		"object{l.self, batch}); err != nil {", "object{l.self, batch}); err != nil && ctx.Err() == nil {"),
	objectLogCheck("a writer resigns on another writer's object", "object.go",
		"case found.author != o.author:", "case found.author != o.author && len(o.payload) == 0:"),
	objectLogCheck("a writer recognizes its own object", "object.go",
		"case found.author != o.author:", "case true:"),
	objectLogCheck("a number gets no other content after a failure", "log.go",
		"if failure != nil {", "if false && failure != nil {"),
	objectLogCheck("an opener stores a fence", "open.go",
		"l.claim(ctx, logName(l.end+1), object{author: l.self}); {\n\t\tcase err == nil:\n\t\t\tl.advance(0)", "error(nil); {\n\t\tcase err == nil:"),
	objectLogCheck("an opener gives up on a higher epoch in the log", "open.go",
		"l.checkEarlier(entry.author)", "error(nil)"),
	objectLogCheck("an opener gives up on a higher epoch in a checkpoint", "open.go",
		"l.checkEarlier(manifest.author)", "error(nil)"),
	objectLogCheck("an opener starts over after a later checkpoint", "open.go",
		"listErr == nil && latest == base", "err == nil || listErr == nil && latest == base"),
	objectLogCheck("fences are never deleted", "checkpoint.go",
		" && o.Size != fenceBytes", ""),
	objectLogCheck("a manifest is stored after all its parts", "checkpoint.go",
		"uploads.Wait(); err != nil {\n\t\treturn err", "uploads.Wait(); err != nil {\n\t\tctx = context.WithoutCancel(ctx)"),
	objectLogCheck("attempts of a checkpoint share no parts", "checkpoint.go",
		"attempt := newAuthor(l.self.epoch)", "attempt := l.self"),
	objectLogCheck("only a durable checkpoint allows deletions", "checkpoint.go",
		"l.logObjects = 0, 0", "l.logObjects, l.checkpoint = 0, 0, l.end"),
	objectLogCheck("a collection spares the parts of later checkpoints", "checkpoint.go",
		"(partFolder, o.Key); ok && position < durable", "(partFolder, o.Key); ok && position != durable"),
	objectLogCheck("a collection spares later batches", "checkpoint.go",
		"position <= durable", "position <= durable+1"),
	objectLogCheck("objects have checksums", "object.go",
		" || binary.BigEndian.Uint32(data[end:]) != checksum(name, data[:end])", ""),
	{
		name:   "object log: an opener notices a missing part",
		module: ".", file: "internal/objectlog/open.go", pkg: "./internal/objectlog", test: "TestDamageFailsTheOpening",
		original: "if parts.err != nil && ", mutated: "if false && ",
	},
	{
		name:   "object log: older manifests are deleted first",
		module: ".", file: "internal/objectlog/checkpoint.go", pkg: "./internal/objectlog", test: "TestManifestsAreDeletedFirst",
		original: "l.store.Delete(ctx, manifests)", mutated: "errors.Join(l.store.Delete(ctx, others), l.store.Delete(ctx, manifests))",
	},
}

// objectLogCheck returns a check whose removal fails the random schedules of the object log.
func objectLogCheck(name, file, original, mutated string) safetyCheck {
	return safetyCheck{
		name:   "object log: " + name,
		module: ".", file: "internal/objectlog/" + file, pkg: "./internal/objectlog", test: "TestRandomSchedules",
		original: original, mutated: mutated,
	}
}
