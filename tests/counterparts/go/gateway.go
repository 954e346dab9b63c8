package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/blang/semver/v4"
	"github.com/kong/go-database-reconciler/pkg/diff"
	"github.com/kong/go-database-reconciler/pkg/dump"
	"github.com/kong/go-database-reconciler/pkg/file"
	"github.com/kong/go-database-reconciler/pkg/state"
	"github.com/kong/go-database-reconciler/pkg/utils"
	"github.com/kong/go-kong/kong"
)

// Format version of state files for Kong 3.x.
const formatVersion = "3.0"

// version returns the version that the gateway reports in `GET /`.
func (run *session) version() (string, semver.Version, error) {
	root, err := run.client.Root(run.ctx)
	if err != nil {
		return "", semver.Version{}, fmt.Errorf("reading Kong version: %w", err)
	}
	text, _ := root["version"].(string)
	parsed, err := utils.ParseKongVersion(text)
	if err != nil {
		return "", semver.Version{}, fmt.Errorf("parsing Kong version: %w", err)
	}
	run.reading.IsConsumerGroupScopedPluginSupported = parsed.GTE(utils.Kong340Version)
	return text, parsed, nil
}

func (run *session) ping() error {
	text, _, err := run.version()
	if err == nil {
		fmt.Println("Successfully connected to Kong!")
		fmt.Println("Kong version: ", text)
	}
	return err
}

// read returns the configuration of the gateway.
func (run *session) read() (*state.KongState, error) {
	entities, err := dump.Get(run.ctx, run.client, run.reading)
	if err != nil {
		return nil, fmt.Errorf("reading configuration from Kong: %w", err)
	}
	return state.Get(entities)
}

// count requests all entities as dump does, and prints the number of API keys. For 100,000 consumers, the rest of a dump
// takes minutes, in which the gateway gets no request.
func (run *session) count() error {
	if _, _, err := run.version(); err != nil {
		return err
	}
	entities, err := dump.Get(run.ctx, run.client, run.reading)
	if err != nil {
		return fmt.Errorf("reading configuration from Kong: %w", err)
	}
	fmt.Println(len(entities.KeyAuths))
	return nil
}

// dump prints the configuration of the gateway as a state file.
func (run *session) dump() error {
	text, _, err := run.version()
	if err != nil {
		return err
	}
	// decK looks at the header Server to recognize AI gateways, which this program does not support.
	server, err := run.client.Server(run.ctx)
	if err != nil {
		return fmt.Errorf("reading the header Server: %w", err)
	}
	if strings.Contains(server, "ai-gateway") {
		return fmt.Errorf("unexpected header Server: %q", server)
	}
	current, err := run.read()
	if err != nil {
		return err
	}
	return file.KongStateToFile(current, file.WriteConfig{
		Filename:    "-",
		FileFormat:  file.YAML,
		KongVersion: text,
		SelectTags:  run.reading.SelectorTags,
		WithID:      run.withID,
	})
}

// sync makes the configuration of the gateway equal to the state files, and returns the number of changes. The command
// `diff` only prints the changes, and `apply` deletes nothing.
func (run *session) sync(files []string, command string) (int, error) {
	content, err := file.GetContentFromFiles(files, false)
	if err != nil {
		return 0, err
	}
	if run.reading.SkipConsumers {
		withoutConsumers(content)
	}
	run.reading.IsPartialApply = command == "apply"
	_, version, err := run.version()
	if err != nil {
		return 0, err
	}
	if content.FormatVersion != formatVersion {
		return 0, fmt.Errorf("cannot apply '%s' config format version to Kong version 3.0 or above",
			content.FormatVersion)
	}
	if err := run.selectTags(content); err != nil {
		return 0, err
	}
	if err := run.lookUp(content); err != nil {
		return 0, err
	}
	current, err := run.readWorkspace(content.Workspace, command)
	if err != nil {
		return 0, err
	}
	entities, err := file.Get(run.ctx, content, file.RenderConfig{CurrentState: current, KongVersion: version},
		run.reading, run.client)
	if err != nil {
		return 0, err
	}
	target, err := state.Get(entities)
	if err != nil {
		return 0, err
	}
	return run.change(current, target, command)
}

// readWorkspace returns the configuration of a workspace. One that does not exist is empty, and is created by all commands
// but `diff`.
func (run *session) readWorkspace(name, command string) (*state.KongState, error) {
	if name == "" {
		return run.read()
	}
	run.client.SetWorkspace(name)
	exists, err := utils.WorkspaceExists(run.ctx, run.client)
	if err != nil {
		return nil, fmt.Errorf("checking if workspace exists: %w", err)
	}
	if exists {
		return run.read()
	}
	fmt.Println("Creating workspace", name)
	if command != "diff" {
		run.client.SetWorkspace("")
		if _, err := run.client.Workspaces.Create(run.ctx, &kong.Workspace{Name: &name}); err != nil {
			return nil, fmt.Errorf("creating workspace: %w", err)
		}
		run.client.SetWorkspace(name)
	}
	return state.NewKongState()
}

// reset deletes all entities of the gateway.
func (run *session) reset() error {
	if _, _, err := run.version(); err != nil {
		return err
	}
	run.reading.IncludePluginDefinitions = true
	current, err := run.read()
	if err != nil {
		return err
	}
	empty, err := state.NewKongState()
	if err != nil {
		return err
	}
	_, err = run.change(current, empty, "reset")
	return err
}

// change writes the differences between two states to the gateway, and prints a summary in the form of decK.
func (run *session) change(current, target *state.KongState, command string) (int, error) {
	syncer, err := diff.NewSyncer(diff.SyncerOpts{
		CurrentState:   current,
		TargetState:    target,
		KongClient:     run.client,
		NoDeletes:      command == "apply",
		SchemaRegistry: run.reading.SchemaRegistry,
	})
	if err != nil {
		return 0, err
	}
	stats, problems, _ := syncer.Solve(run.ctx, run.parallelism, command == "diff", false)
	created, updated, deleted := stats.CreateOps.Count(), stats.UpdateOps.Count(), stats.DeleteOps.Count()
	fmt.Printf("Summary:\n  Created: %d\n  Updated: %d\n  Deleted: %d\n", created, updated, deleted)
	if len(problems) > 0 {
		return 0, utils.ErrArray{Errors: problems}
	}
	return int(created + updated + deleted), nil
}

// withoutConsumers removes all consumers, consumer groups and their plugins from a state file.
func withoutConsumers(content *file.Content) {
	content.Consumers, content.ConsumerGroups = nil, nil
	plugins := content.Plugins
	content.Plugins = nil
	for _, plugin := range plugins {
		if plugin.Consumer == nil && plugin.ConsumerGroup == nil {
			content.Plugins = append(content.Plugins, plugin)
		}
	}
}

// selectTags uses the tags that the state file selects, which must not contradict those of the command line.
func (run *session) selectTags(content *file.Content) error {
	if content.Info == nil || len(content.Info.SelectorTags) == 0 {
		return nil
	}
	utils.RemoveDuplicates(&content.Info.SelectorTags)
	utils.RemoveDuplicates(&run.reading.SelectorTags)
	listed, given := strings.Join(content.Info.SelectorTags, ","), strings.Join(run.reading.SelectorTags, ",")
	if given != "" && given != listed {
		return errors.New("tags specified in the state file and via -select-tag are different")
	}
	run.reading.SelectorTags = content.Info.SelectorTags
	return nil
}

// lookUp adds entities of the gateway to the state file if they have the tags in `_info.default_lookup_tags`, so that
// entities of the file can reference them.
func (run *session) lookUp(content *file.Content) error {
	if content.Info == nil || content.Info.LookUpSelectorTags == nil {
		return nil
	}
	tags := content.Info.LookUpSelectorTags
	if tags.Services != nil {
		run.reading.LookUpSelectorTagsServices = tags.Services
		services, err := dump.GetAllServices(run.ctx, run.client, tags.Services)
		if err != nil {
			return fmt.Errorf("reading services with the tags %v: %w", tags.Services, err)
		}
		for _, service := range services {
			content.Services = append(content.Services, file.FService{Service: *service})
		}
	}
	if tags.Routes != nil {
		run.reading.LookUpSelectorTagsRoutes = tags.Routes
		routes, err := dump.GetAllRoutes(run.ctx, run.client, tags.Routes)
		if err != nil {
			return fmt.Errorf("reading routes with the tags %v: %w", tags.Routes, err)
		}
		for _, route := range routes {
			content.Routes = append(content.Routes, file.FRoute{Route: *route})
		}
	}
	if tags.Consumers != nil {
		run.reading.LookUpSelectorTagsConsumers = tags.Consumers
		consumers, err := dump.GetAllConsumers(run.ctx, run.client, tags.Consumers)
		if err != nil {
			return fmt.Errorf("reading consumers with the tags %v: %w", tags.Consumers, err)
		}
		for _, consumer := range consumers {
			content.Consumers = append(content.Consumers, file.FConsumer{Consumer: *consumer})
		}
	}
	return nil
}
