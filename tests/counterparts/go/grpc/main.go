// The interoperability cases of grpc-go that need no cloud account, and a graceful stop under load.
//
// Usage: grpc GATEWAY SERVER SERVER. The program serves on two addresses, and calls itself through GATEWAY. It prints the
// name of each case that has passed, and ends with an error at the first that fails.
//
// With the arguments outcomes GATEWAY CASE..., it prints how calls end instead.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/interop"
	testpb "google.golang.org/grpc/interop/grpc_testing"
)

// Number of messages in each direction of the case manySmallMessages.
const smallMessages = 100_000

type testCase func(context.Context, testpb.TestServiceClient, ...grpc.CallOption)

func main() {
	if os.Args[1] == "outcomes" {
		printOutcomes(os.Args[2], os.Args[3:])
		return
	}
	stopping := serve(os.Args[2])
	serve(os.Args[3])
	connection := connect(os.Args[1])
	cases := map[string]testCase{
		"empty_unary":                 interop.DoEmptyUnaryCall,
		"large_unary":                 interop.DoLargeUnaryCall,
		"client_streaming":            interop.DoClientStreaming,
		"server_streaming":            interop.DoServerStreaming,
		"ping_pong":                   interop.DoPingPong,
		"empty_stream":                interop.DoEmptyStream,
		"timeout_on_sleeping_server":  interop.DoTimeoutOnSleepingServer,
		"cancel_after_begin":          interop.DoCancelAfterBegin,
		"cancel_after_first_response": interop.DoCancelAfterFirstResponse,
		"status_code_and_message":     interop.DoStatusCodeAndMessage,
		"special_status_message":      interop.DoSpecialStatusMessage,
		"custom_metadata":             interop.DoCustomMetadata,
		"many_small_messages":         manySmallMessages,
		"unimplemented_method": func(ctx context.Context, _ testpb.TestServiceClient, _ ...grpc.CallOption) {
			interop.DoUnimplementedMethod(ctx, connection)
		},
		"unimplemented_service": func(ctx context.Context, _ testpb.TestServiceClient, _ ...grpc.CallOption) {
			interop.DoUnimplementedService(ctx, testpb.NewUnimplementedServiceClient(connection))
		},
	}
	for name, run := range cases {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		run(ctx, testpb.NewTestServiceClient(connection))
		cancel()
		fmt.Println(name)
	}
	stopUnderLoad(stopping, testpb.NewTestServiceClient(connection))
	fmt.Println("graceful_stop")
}

func connect(address string) *grpc.ClientConn {
	connection, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	check(err)
	return connection
}

func serve(address string) *grpc.Server {
	listener, err := net.Listen("tcp", address)
	check(err)
	server := grpc.NewServer()
	testpb.RegisterTestServiceServer(server, interop.NewTestServer())
	go server.Serve(listener)
	return server
}

// stopUnderLoad stops a server while one of many callers is at a third of its calls. No call may fail.
func stopUnderLoad(server *grpc.Server, client testpb.TestServiceClient) {
	const callers, callsEach = 32, 150
	var running sync.WaitGroup
	for caller := range callers {
		running.Go(func() {
			for call := range callsEach {
				if caller == 0 && call == callsEach/3 {
					server.GracefulStop()
				}
				_, err := client.UnaryCall(context.Background(), &testpb.SimpleRequest{ResponseSize: 100})
				check(err)
			}
		})
	}
	running.Wait()
}

// manySmallMessages is not a case of grpc-go. It sends a frame for each message, and begins to read late.
func manySmallMessages(ctx context.Context, client testpb.TestServiceClient, _ ...grpc.CallOption) {
	stream, err := client.FullDuplexCall(ctx)
	check(err)
	request := &testpb.StreamingOutputCallRequest{ResponseParameters: []*testpb.ResponseParameters{{Size: 1}}}
	go func() {
		for range smallMessages {
			check(stream.Send(request))
		}
	}()
	time.Sleep(time.Second)
	for range smallMessages {
		_, err := stream.Recv()
		check(err)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
