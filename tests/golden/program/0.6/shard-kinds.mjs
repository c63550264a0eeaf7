/** The row log of shards. See `../store-kinds.mjs` for the form. Nodes that are defined inside `write` are not started. */
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { byHash, byRange, shards } from 'holdfast/data'
import { sqlite } from 'holdfast/drivers/sqlite'
import { interrupt, openDatabases, runAlone } from '../0.5/shared.mjs'
import { until } from '../waiting.mjs'

const replace = (owner, method, value) =>
  Object.defineProperty(owner, method, { value, writable: true })
const databaseOf = ({ config, connectionParameters }) =>
  config?.database ?? connectionParameters?.options?.split('=')[1]

/**
 * Further databases, which are files on SQLite.
 * @returns with them `cut(isCut)`: from then on a statement hangs, or throws on SQLite, if `isCut(text, database)`.
 */
async function openShards(context, names) {
  if (context.engine !== 'sqlite') {
    const use = (name) =>
      context.engine === 'postgres' ? `SET search_path = ${name}` : `USE ${name}`
    return {
      databases: await openDatabases(context, names),
      query: (name, text) => runAlone(context, use(name), text),
      cut: (isCut) => interrupt(context, (text, client) => isCut(text, databaseOf(client))),
    }
  }
  let isCut = () => false
  function open(name) {
    const file = new DatabaseSync(join(context.folder, `${name}.db`))
    function guard(owner, method, text) {
      const call = owner[method].bind(owner)
      replace(owner, method, (...args) => {
        if (isCut(text ?? args[0], name)) throw new Error('cut')
        return call(...args)
      })
    }
    const prepare = file.prepare.bind(file)
    replace(file, 'prepare', (text) => {
      const statement = prepare(text)
      for (const method of ['all', 'get', 'run']) guard(statement, method, text)
      return statement
    })
    guard(file, 'exec')
    return file
  }
  const files = Object.fromEntries(names.map((name) => [name, open(name)]))
  return {
    databases: Object.fromEntries(names.map((name) => [name, sqlite(files[name])])),
    query: async (name, text) => files[name].prepare(text).all(),
    cut(given) {
      isCut = given
    },
  }
}

/** A transaction is synchronous on SQLite. */
const statement = (own, text) => (tx) => {
  const done = own.run(tx, text)
  return done instanceof Promise ? done.then(() => {}) : undefined
}

export const kinds = {
  // The target has the rows as they were before the last three writes.
  'reshardings with changed rows in the row log': {
    needs: ['database'],
    expected: { status: 'committed', moved: ['1 kept', '2 updated', '4 inserted'], left: [] },
    async define(context) {
      const { databases, query, cut } = await openShards(context, ['app_from', 'app_to'])
      const open = (node, given = databases) =>
        shards(node, 'notes', {
          databases: given,
          placement: byHash({ buckets: 1 }),
          tables: { note: 'user_id' },
        })
      const newNode = () => context.newNode({ namespace: 'moving' })
      const notesIn = async (name) =>
        (await query(name, 'SELECT id, body FROM note ORDER BY id')).map(
          ({ id, body }) => `${id} ${body}`,
        )
      const started = context.mode === 'read' && open(newNode())
      const create =
        'CREATE TABLE note (id INT, user_id INT, body VARCHAR(9), PRIMARY KEY (user_id, id))'
      const write = (notes, text) => notes.shard(7).transaction(statement(context.own, text))
      return {
        async write() {
          for (const name of Object.keys(databases)) await query(name, create)
          const first = open(newNode(), { app_from: databases.app_from })
          await write(first, "INSERT INTO note VALUES (1, 7, 'kept'), (2, 7, 'old'), (3, 7, 'old')")
          // Each round of the mover begins with this statement, and the first one copies the key.
          let rounds = 0
          let isMoving = true
          cut(
            (text) =>
              isMoving && /max\(id\).* FROM \S*holdfast_shard_change/.test(text) && ++rounds > 1,
          )
          const node = newNode()
          const { resharding } = open(node)
          await node.start()
          await resharding.begin(
            { databases: ['app_to'], ignoreUnknownStandbys: true },
            { id: 'move' },
          )
          await until(() => rounds > 1)
          await node.stop({ drainMs: 0 })
          isMoving = false
          const later = open(newNode())
          await write(later, "UPDATE note SET body = 'updated' WHERE id = 2")
          await write(later, 'DELETE FROM note WHERE id = 3')
          await write(later, "INSERT INTO note VALUES (4, 7, 'inserted')")
          const logged = await query('app_from', 'SELECT id FROM holdfast_shard_row')
          if (logged.length < 3 || (await notesIn('app_to')).length !== 3)
            throw new Error('the move is not between its copy and its pause')
        },
        read: async () => ({
          status: (await started.resharding.wait('move')).status,
          moved: await notesIn('app_to'),
          left: await notesIn('app_from'),
        }),
      }
    },
  },
  // A comparison of tables would take the changed key for a deleted row, and its cascade would delete the resident.
  'broadcasts that only their source has committed': {
    needs: ['database'],
    expected: { before: [1], after: [2] },
    async define(context) {
      const { databases, query, cut } = await openShards(context, ['app_north', 'app_south'])
      const open = () =>
        shards(context.newNode({ namespace: 'areas' }), 'residents', {
          databases,
          placement: byRange({ app_north: ['', '100'], app_south: ['100', ''] }),
          tables: { resident: 'id' },
          broadcast: ['area'],
        })
      const run = (text) => statement(context.own, text)
      const areasIn = async (name) =>
        (await query(name, 'SELECT area_id FROM resident')).map((row) => row.area_id)
      const before = context.mode === 'read' && (await areasIn('app_south'))
      return {
        async write() {
          for (const name of Object.keys(databases)) {
            await query(name, 'CREATE TABLE area (id INT PRIMARY KEY)')
            await query(
              name,
              `CREATE TABLE resident (id INT PRIMARY KEY, area_id INT,
                FOREIGN KEY (area_id) REFERENCES area (id) ON UPDATE CASCADE ON DELETE CASCADE)`,
            )
          }
          const residents = open()
          await residents.broadcast(run('INSERT INTO area VALUES (1)'))
          for (const id of [1, 200])
            await residents.shard(id).transaction(run(`INSERT INTO resident VALUES (${id}, 1)`))
          let [isUpdated, isCommitted] = [false, false]
          cut((text, database) => {
            isUpdated ||= text.includes('UPDATE area')
            isCommitted ||= isUpdated && database === 'app_north' && /\bCOMMIT\b/.test(text)
            return isCommitted && database === 'app_south'
          })
          void residents.broadcast(run('UPDATE area SET id = 2')).catch(() => {})
          await until(async () => isCommitted && `${await areasIn('app_north')}` === '2')
        },
        async read() {
          await open().broadcast(run('INSERT INTO area VALUES (3)'))
          return { before, after: await areasIn('app_south') }
        },
      }
    },
  },
}
