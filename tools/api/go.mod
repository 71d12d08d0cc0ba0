module github.com/metasrv/metasrv/tools/api

go 1.26.0

require golang.org/x/exp v0.0.0-20260709172345-9ea1abe57597

require golang.org/x/tools v0.52.0 // indirect
