// Command clients manages the configuration of a gateway as decK does: with decK's engine, go-database-reconciler, and
// in decK's order of Admin API calls. The tests in ../clients run it against tidegate.
//
//	clients [flags] ping|dump|count|diff|sync|apply|reset|validate [state files]
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"

	"github.com/fatih/color"
	"github.com/kong/go-database-reconciler/pkg/dump"
	"github.com/kong/go-database-reconciler/pkg/schema"
	"github.com/kong/go-database-reconciler/pkg/utils"
	"github.com/kong/go-kong/kong"
)

// Exit status of `diff` with -non-zero-exit-code when there are changes, as in decK.
const statusChanges = 2

// session is one run of a command.
type session struct {
	ctx         context.Context
	client      *kong.Client
	parallelism int
	withID      bool
	// reading decides which entities the engine reads from the gateway.
	reading dump.Config
}

func main() {
	color.NoColor = true
	gateway := utils.KongClientConfig{Retryable: true}
	run := session{ctx: context.Background()}
	flag.StringVar(&gateway.Address, "address", "http://127.0.0.1:8001", "URL of the Admin API")
	flag.IntVar(&gateway.Timeout, "timeout", 10, "time limit of a request in seconds")
	flag.BoolVar(&gateway.Debug, "trace", false, "print all requests and responses")
	flag.StringVar(&gateway.TLSConfig.CACert, "ca-certificate", "", "CA certificate of the Admin API, PEM")
	flag.StringVar(&gateway.TLSConfig.ClientCert, "client-certificate", "", "client certificate, PEM")
	flag.StringVar(&gateway.TLSConfig.ClientKey, "client-key", "", "key of the client certificate, PEM")
	flag.IntVar(&run.parallelism, "parallelism", 10, "number of concurrent writes")
	flag.BoolVar(&run.withID, "with-id", false, "dump: write ids")
	flag.BoolVar(&run.reading.SkipDefaults, "skip-defaults", false, "dump: omit default values")
	flag.BoolVar(&run.reading.SkipConsumers, "skip-consumers", false, "ignore consumers and what belongs to them")
	flag.BoolVar(&run.reading.SkipCACerts, "skip-ca-certificates", false, "ignore CA certificates")
	token := flag.String("token", "", "token for the header Kong-Admin-Token")
	header := flag.String("headers", "", "a further header of all requests, as NAME:VALUE")
	tags := flag.String("select-tag", "", "manage only entities with all of these tags, separated by commas")
	reportChanges := flag.Bool("non-zero-exit-code", false, "diff: exit with status 2 if there are changes")
	flag.Parse()
	if *tags != "" {
		run.reading.SelectorTags = strings.Split(*tags, ",")
	}
	if *token != "" {
		gateway.Headers = []string{"Kong-Admin-Token:" + *token}
	}
	if *header != "" {
		gateway.Headers = append(gateway.Headers, *header)
	}

	client, err := utils.GetKongClient(gateway)
	if err != nil {
		fail(err)
	}
	run.client = client
	run.reading.SchemaRegistry = schema.NewRegistry(client, false)
	changes := 0
	switch command, files := flag.Arg(0), flag.Args()[min(1, flag.NArg()):]; command {
	case "ping":
		err = run.ping()
	case "dump":
		err = run.dump()
	case "count":
		err = run.count()
	case "diff", "sync", "apply":
		changes, err = run.sync(files, command)
	case "reset":
		err = run.reset()
	case "validate":
		err = run.validate(files)
	default:
		err = fmt.Errorf("unknown command %q", command)
	}
	if err != nil {
		fail(err)
	}
	if changes > 0 && flag.Arg(0) == "diff" && *reportChanges {
		os.Exit(statusChanges)
	}
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, "Error:", err)
	os.Exit(1)
}
