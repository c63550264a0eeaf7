import { remoteBranch } from 'holdfast/transactions'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { until } from '../waiting.mjs'

/** Its kinds need a server with prepared transactions. */
export const onSqlServer = { needs: ['database'], not: ['sqlite'] }

/**
 * A branch in another service, without a socket. `respond({ op, body })` may return a response.
 * @returns the branch, and its requests as `{ op, body, key }`. The key is what a service deduplicates by.
 */
export function recordingBranch(respond = () => {}) {
  const requests = []
  async function fetch(url, init) {
    const request = new Request(url, init)
    const query = Object.fromEntries(new URL(request.url).searchParams)
    const seen = {
      op: query.op,
      body: await request.json(),
      key: `${query.gid} ${query.branch_id}`,
    }
    requests.push(seen)
    return (await respond(seen)) ?? Response.json({})
  }
  return { remote: remoteBranch('http://127.0.0.1/branch', { fetch }), requests }
}

/** Runs the statements on a new connection of its own. @returns the rows of the last one. */
export async function runAlone({ engine, url }, ...statements) {
  const client = engine === 'postgres' ? new pg.Client(url) : await mysql.createConnection(url)
  if (engine === 'postgres') await client.connect()
  let result
  for (const text of statements) result = await client.query(text)
  await client.end()
  return result.rows ?? result[0]
}

/** Drivers for further databases of the server, which are schemas on Postgres. The writer creates them. */
export async function openDatabases(context, names) {
  const { engine, url, mode } = context
  const driver = (await import(`holdfast/drivers/${engine}`))[engine]
  const databases = {}
  for (const name of names) {
    if (mode === 'write') await runAlone(context, `CREATE SCHEMA ${name}`)
    databases[name] = driver(
      engine === 'postgres'
        ? new pg.Pool({ connectionString: url, options: `-csearch_path=${name}` })
        : mysql.createPool(new URL(`/${name}`, url).href),
    )
  }
  return databases
}

/** From now on a statement of any client never ends if `hangs(text, client)` is true, as if its process had crashed. */
export function interrupt({ engine }, hangs) {
  const { prototype } = engine === 'postgres' ? pg.Client : mysql.PromiseConnection
  const { query } = prototype
  prototype.query = function (...args) {
    const text = args[0].text ?? args[0].sql ?? args[0]
    return hangs(text, this) ? new Promise(() => {}) : query.apply(this, args)
  }
}

const leftPrepared = new Set()

/** Interrupts the next commit of a prepared transaction, and all repeats of it. @returns the facts for `prepareAgain`. */
export async function leavePrepared(context, begin) {
  let xid
  interrupt(context, (text) => {
    const [, id] = /^(?:XA COMMIT|COMMIT PREPARED) (.*['\d])$/.exec(text) ?? []
    if (id && !xid && !leftPrepared.has(id)) {
      xid = id
      leftPrepared.add(id)
    }
    return leftPrepared.has(id)
  })
  await Promise.race([begin(), until(() => xid)])
  if (xid === undefined) throw new Error('nothing was prepared')
  return { xid }
}

/**
 * No dump holds a prepared transaction, so the reader prepares it again under its id: `text`, and the marker that every
 * branch writes last. MySQL is not dumped.
 */
export async function prepareAgain(context, { xid }, text, markers = 'holdfast_branch') {
  const { engine, node } = context
  const marker = `'${/[\w.-]+/.exec(xid)}', 'committed', ${Math.floor(node.runtime.clock.wallMs())}`
  const work = [text, `INSERT INTO ${markers} (id, note, at_ms) VALUES (${marker})`]
  if (engine === 'postgres') await runAlone(context, 'BEGIN', ...work, `PREPARE TRANSACTION ${xid}`)
  if (engine === 'mariadb')
    await runAlone(context, `XA START ${xid}`, ...work, `XA END ${xid}`, `XA PREPARE ${xid}`)
}
