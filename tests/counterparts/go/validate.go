package main

import (
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"sync"

	"github.com/kong/go-database-reconciler/pkg/dump"
	"github.com/kong/go-database-reconciler/pkg/file"
	"github.com/kong/go-database-reconciler/pkg/state"
	"github.com/kong/go-database-reconciler/pkg/utils"
)

// checked is an entity of a state file with the schema that the gateway validates it by.
type checked struct {
	schema string
	entity any
}

// validate sends all entities of the state files to the validation endpoints of the gateway, and stores nothing.
func (run *session) validate(files []string) error {
	content, err := file.GetContentFromFiles(files, false)
	if err != nil {
		return err
	}
	empty, err := state.NewKongState()
	if err != nil {
		return err
	}
	entities, err := file.Get(run.ctx, content, file.RenderConfig{CurrentState: empty}, dump.Config{}, run.client)
	if err != nil {
		return err
	}
	target, err := state.Get(entities)
	if err != nil {
		return err
	}
	all, err := entitiesOf(target)
	if err != nil {
		return err
	}

	queue := make(chan checked)
	var problems []string
	var lock sync.Mutex
	var workers sync.WaitGroup
	for range run.parallelism {
		workers.Go(func() {
			for one := range queue {
				if err := run.check(one); err != nil {
					lock.Lock()
					problems = append(problems, err.Error())
					lock.Unlock()
				}
			}
		})
	}
	for _, one := range all {
		queue <- one
	}
	close(queue)
	workers.Wait()
	if len(problems) > 0 {
		return fmt.Errorf("%s", strings.Join(problems, "\n"))
	}
	return nil
}

func (run *session) check(one checked) error {
	request, err := run.client.NewRequest(http.MethodPost, "/schemas/"+one.schema+"/validate", nil, one.entity)
	if err == nil {
		_, err = run.client.Do(run.ctx, request, nil)
	}
	if err != nil {
		return fmt.Errorf("validate entity '%s (%s)': %w", one.schema, name(one.entity), err)
	}
	return nil
}

// entitiesOf returns all entities that the gateway can validate.
func entitiesOf(target *state.KongState) ([]checked, error) {
	collections := map[string]any{
		"acls":                  target.ACLGroups,
		"basicauth_credentials": target.BasicAuths,
		"ca_certificates":       target.CACertificates,
		"certificates":          target.Certificates,
		"consumers":             target.Consumers,
		"filter_chains":         target.FilterChains,
		"hmacauth_credentials":  target.HMACAuths,
		"jwt_secrets":           target.JWTAuths,
		"keyauth_credentials":   target.KeyAuths,
		"oauth2_credentials":    target.Oauth2Creds,
		"plugins":               target.Plugins,
		"routes":                target.Routes,
		"services":              target.Services,
		"snis":                  target.SNIs,
		"targets":               target.Targets,
		"upstreams":             target.Upstreams,
		"vaults":                target.Vaults,
	}
	var all []checked
	for schema, collection := range collections {
		entities, err := utils.CallGetAll(collection)
		if err != nil {
			return nil, err
		}
		for i := range entities.Len() {
			entity := entities.Index(i).Interface()
			// The engine's own type has members that Kong does not know.
			if credential, ok := entity.(*state.BasicAuth); ok {
				entity = &credential.BasicAuth
			}
			all = append(all, checked{schema, entity})
		}
	}
	return all, nil
}

// name returns the name of an entity, or its id if its type has no name.
func name(entity any) string {
	value := reflect.ValueOf(entity).Elem()
	for _, field := range []string{"Name", "ID"} {
		if text, ok := reflect.Indirect(value).FieldByName(field).Interface().(*string); ok && text != nil {
			return *text
		}
	}
	return "unnamed"
}
