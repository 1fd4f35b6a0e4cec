package desired

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// databases returns the credentials of the databases that a service links to.
func (r *Revision) databases(service string) (linked []api.DatabaseCredential, err error) {
	for _, name := range r.Spec.Services[service].Databases {
		i := slices.IndexFunc(r.Secrets.Databases, func(c api.DatabaseCredential) bool { return c.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("server did not send the credentials of database %s; deploy the app again",
				name)
		}
		if err := r.Secrets.Databases[i].Validate(); err != nil {
			return nil, err
		}
		linked = append(linked, r.Secrets.Databases[i])
	}
	return linked, nil
}

// DatabaseIDs returns the IDs of the databases that a service links to. It is
// valid only if [Revision.Env] succeeds.
func (r *Revision) DatabaseIDs(service string) (ids []string) {
	linked, _ := r.databases(service)
	for _, c := range linked {
		ids = append(ids, c.DatabaseID)
	}
	return ids
}

// databaseEnv returns the variables described at [api.Service.Databases].
func databaseEnv(linked []api.DatabaseCredential) map[string]string {
	if len(linked) == 0 {
		return nil
	}
	env := map[string]string{
		"DATABASE_URL": linked[0].URL(),
		"PGHOST":       api.DatabaseHost(linked[0].Name),
		"PGPORT":       strconv.Itoa(api.PostgresPort),
		"PGDATABASE":   api.PostgresDatabase,
		"PGUSER":       api.PostgresUser,
		"PGPASSWORD":   linked[0].Password,
	}
	for _, c := range linked {
		env["DATABASE_URL_"+strings.ToUpper(strings.ReplaceAll(c.Name, "-", "_"))] = c.URL()
	}
	return env
}
