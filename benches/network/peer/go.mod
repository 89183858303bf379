module logdrive.benches/network

go 1.27

require (
	github.com/rs/zerolog v1.36.0
	github.com/twmb/franz-go v1.22.6
)

require (
	github.com/klauspost/compress v1.21.1 // indirect
	github.com/mattn/go-colorable v0.1.17 // indirect
	github.com/mattn/go-isatty v0.0.24 // indirect
	github.com/pierrec/lz4/v4 v4.2.1 // indirect
	github.com/twmb/franz-go/pkg/kmsg v1.15.3 // indirect
	golang.org/x/sys v0.51.0 // indirect
)
