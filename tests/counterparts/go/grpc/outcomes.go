package main

import (
	"context"
	"encoding/json"
	"os"
	"time"

	testpb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// printOutcomes makes one call for each value of the header x-case, and prints the status and the message of each.
func printOutcomes(gateway string, cases []string) {
	connection := connect(gateway)
	outcomes := map[string][]any{}
	for _, name := range cases {
		ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(context.Background(), "x-case", name), 2*time.Minute)
		end := status.Convert(connection.Invoke(ctx, "/test.Peer/echo", &testpb.Payload{Body: []byte("hi")}, &testpb.Payload{}))
		cancel()
		outcomes[name] = []any{uint32(end.Code()), end.Message()}
	}
	check(json.NewEncoder(os.Stdout).Encode(outcomes))
}
