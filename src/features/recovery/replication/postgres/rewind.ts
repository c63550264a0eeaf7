/**
 * Rewinds a server through SQL: `COPY TO PROGRAM` starts a shell script on its machine, which outlives the server that it
 * stops. The script leaves the server as it was unless a dry run of `pg_rewind` succeeds.
 */
import { ConfigurationError } from '../../../../core/errors/errors.ts'
import type { Database } from '../../../../core/ports/transaction.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import {
  type RunQuery,
  reserveConnection,
} from '../../../../core/sql/sql-server/reserved-connection.ts'
import type { RejoinRequest } from '../server.ts'
import { standbyName } from './status.ts'

interface Rewind {
  readonly term: number
  /** The `primary_conninfo` that it will have, and the connection that `pg_rewind` uses. */
  readonly follow: string
  readonly source: string
}

const checkpointWithinMs = 600_000

/** This folder is the lock for one attempt in a term, and keeps the log of a failure. A successful rewind deletes it. */
const lockFolder = (term: number): string => `holdfast_rejoin_${term}`

const shellQuote = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`

/** Quotes a value for statements that take no parameters. A question mark is escaped, because it would be read as one. */
export const literal = (text: string): string =>
  `E'${text.replaceAll(/['\\?]/g, (sign) => `\\x${sign.charCodeAt(0).toString(16)}`)}'`

/** Of two equal keywords the later counts, so the operator's user, password and TLS settings stay. */
export function conninfoTo(current: string, applicationName: string, address: string): string {
  const [base] = current.split(' application_name=holdfast_')
  const target = address.replace(/^(.*):(\d+)$/, "hostaddr='' host=$1 port=$2")
  return `${base} application_name=${applicationName} ${target}`
}

/** @param custom stops, rewinds and starts the server in place of the script. */
export function createPostgresRejoin(
  runtime: Runtime,
  servers: Readonly<Record<string, Database<unknown>>>,
  custom: ((request: RejoinRequest) => unknown) | undefined,
): (request: RejoinRequest, term: number) => Promise<void> {
  /** Not the connection of the health checks, which would wait behind a checkpoint. */
  function withServer<Result>(
    server: string,
    work: (query: RunQuery) => Promise<Result>,
  ): Promise<Result> {
    const connection = reserveConnection(runtime, servers[server] as Database<unknown>)
    return connection.use(checkpointWithinMs, work).finally(connection.close)
  }
  return async (request, term) => {
    const [row] = await withServer(request.primary, async (query) => {
      // pg_rewind may read the timeline of the primary from its last checkpoint.
      await query('CHECKPOINT')
      return query(`SELECT current_setting('primary_conninfo') AS conninfo`)
    })
    if (custom !== undefined) await custom(request)
    else
      await withServer(request.server, (query) =>
        startRewind(query, request, term, String(row?.conninfo)),
      )
  }
}

/**
 * @param fallbackConninfo the primary's own standby settings, for a server that has never been a standby.
 * @throws {ConfigurationError} if an earlier attempt in this term has failed.
 */
async function startRewind(
  query: RunQuery,
  { server, address }: RejoinRequest,
  term: number,
  fallbackConninfo: string,
): Promise<void> {
  const folder = lockFolder(term)
  const [row = {}] = await query(
    `SELECT right(pg_read_file('${folder}/failed', 0, 100000, true), 1000) AS failure,
      (SELECT setting FROM pg_config WHERE name = 'BINDIR') AS programs,
      current_setting('primary_conninfo') AS conninfo, session_user AS login, current_database() AS name`,
  )
  if (typeof row.failure === 'string') {
    throw new ConfigurationError(
      `server "${server}" could not be rewound: ${row.failure.trim()}. To try again, delete ${folder} in its data directory`,
    )
  }
  const [login, database] = [row.login, row.name].map((value) =>
    String(value).replaceAll(/['\\]/g, '\\$&'),
  )
  const base = String(row.conninfo) || fallbackConninfo
  const rewind = {
    term,
    follow: conninfoTo(base, standbyName('joining', term, server), address),
    source: `${conninfoTo(base, 'holdfast_rewind', address)} user='${login}' dbname='${database}' connect_timeout=10`,
  }
  const detached = `setsid sh -c ${shellQuote(buildScript(rewind, String(row.programs)))} </dev/null >/dev/null 2>&1 &`
  await query(`COPY (SELECT WHERE false) TO PROGRAM ${literal(detached)}`)
}

/**
 * The script runs in the data directory, with nobody waiting for it. Its steps, and what a failure of each leaves behind:
 *
 *   1. Create the lock folder. If it exists, this term has had its attempt, and the script exits.
 *   2. Refuse under a container or systemd, which would kill the script together with the server.
 *   3. Stop the server. If it has not promised exactly this term, the request is outdated: unlock and start it again.
 *   4. Try a dry run, twice, and save the configuration. If either fails, start the server unchanged.
 *   5. Rewind. If that fails, the data directory may be half rewritten, so the server stays stopped.
 *   6. Put the saved configuration back, point it at the primary, and start the server as a standby.
 *
 * Step 6 is needed because `pg_rewind` copies the primary's configuration over the server's own, which has its promise of the
 * term. `fail` keeps the lock and writes the log to `failed` in it, which the next `startRewind` reports.
 */
function buildScript({ term, follow, source }: Rewind, programs: string): string {
  const setting = `primary_conninfo = '${follow.replaceAll(/['\\]/g, '$&$&')}'`
  return `umask 077; data=$PWD; bin=${shellQuote(programs)}; lock=$data/${lockFolder(term)}
mkdir "$lock" && work=$(mktemp -d) || exit
exec >"$work/log" 2>&1
start() { "$bin/pg_ctl" restart -D "$data" -W -s -l "$data/holdfast_server.log"; }
rewind() { "$bin/pg_rewind" -D "$data" --source-server=${shellQuote(source)} "$@"; }
fail() { cp "$work/log" "$lock/failed"; rm -r "$work"; exit; }
pid=$(head -n 1 postmaster.pid)
if [ "$pid" = 1 ] || [ -n "$INVOCATION_ID" ] || [ -n "$KUBERNETES_SERVICE_HOST" ]; then
  echo 'a container or systemd runs this server, and would end the rewind; set rejoin to a function'; fail
fi
"$bin/pg_ctl" stop -D "$data" -m fast -t 3600 -s || fail
grep -q "^holdfast.term = '${term}'" postgresql.auto.conf || { rmdir "$lock"; rm -r "$work"; start; exit; }
rewind --dry-run || { sleep 5; rewind --dry-run; } || { start; fail; }
cp -p ./*.conf postmaster.opts "$work" || { start; fail; }
rewind || exit
mv "$work"/*.conf "$work/postmaster.opts" .
printf '%s\\n' ${shellQuote(setting)} >>postgresql.auto.conf
touch standby.signal
rm -rf "$work" "$lock"
start`
}
