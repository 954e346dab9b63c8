//go:build suite

package main

// These imports keep the modules in go.mod that go-kong's tests need.
import (
	_ "github.com/google/go-cmp/cmp"
	_ "github.com/kong/go-kong/kong"
	_ "github.com/samber/lo"
	_ "github.com/stretchr/testify/assert"
	_ "github.com/stretchr/testify/require"
)
