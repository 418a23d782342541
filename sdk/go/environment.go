// The connection settings of the synod command: its variables, and the file in SYNOD_CLIENT_CONFIG.

package synod

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// configLine matches the part of TOML that the file needs: an optional string, and an optional comment.
var configLine = regexp.MustCompile(
	`^\s*(?:(endpoints|user|cacert|cert|key)\s*=\s*(?:("(?:[^"\\]|\\.)*")|'([^']*)'))?\s*(?:#.*)?$`)

// readSettings returns the values by the names of their flags. A variable overrides the file.
func readSettings(hasPassword bool) (map[string]string, error) {
	settings := map[string]string{}
	if path := os.Getenv("SYNOD_CLIENT_CONFIG"); path != "" {
		if err := readConfigFile(path, settings); err != nil {
			return nil, fmt.Errorf("cannot use %s (SYNOD_CLIENT_CONFIG): %w", path, err)
		}
	}
	if hasPassword || os.Getenv("SYNOD_PASSWORD") != "" {
		settings["user"], _, _ = strings.Cut(settings["user"], ":")
	}
	for _, name := range []string{"endpoints", "user", "password", "cacert", "cert", "key"} {
		if value, isSet := os.LookupEnv("SYNOD_" + strings.ToUpper(name)); isSet {
			settings[name] = value
		}
	}
	return settings, nil
}

// readConfigFile quotes no line in its errors, because one has the password.
func readConfigFile(path string, settings map[string]string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for index, line := range strings.Split(string(content), "\n") {
		match := configLine.FindStringSubmatch(line)
		if match == nil {
			return fmt.Errorf("line %d does not set endpoints, user, cacert, cert or key to a string", index+1)
		}
		name, quoted, value := match[1], match[2], match[3]
		if name == "" {
			continue
		}
		if quoted != "" {
			if value, err = strconv.Unquote(quoted); err != nil {
				return fmt.Errorf("line %d: %w", index+1, err)
			}
		}
		if name != "endpoints" && name != "user" && !filepath.IsAbs(value) {
			value = filepath.Join(filepath.Dir(path), value)
		}
		settings[name] = value
	}
	return nil
}
