/** What is stored in files beside the engine. They travel in the facts. See `../store-kinds.mjs` for the form. */
import fs from 'node:fs'
import { dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { raft, stateMachine } from 'holdfast/coordination'
import { backup, byRange, shards } from 'holdfast/data'
import { files } from 'holdfast/drivers/files'
import { sqlite } from 'holdfast/drivers/sqlite'
import { all, until, yearMs } from '../waiting.mjs'
import { secrets, text } from './shared.mjs'

export const onSqlite = { needs: ['database'], not: ['postgres', 'mariadb', 'mysql'] }

export const packed = (folder) =>
  fs
    .readdirSync(folder, { recursive: true })
    .filter((name) => fs.statSync(join(folder, name)).isFile())
    .map((name) => [name, fs.readFileSync(join(folder, name), 'base64')])

/** A new folder inside `parent`, with the files that `packed` gave. */
export function unpacked(parent, entries = []) {
  const folder = fs.mkdtempSync(join(parent, 'files-'))
  for (const [name, bytes] of entries) {
    fs.mkdirSync(dirname(join(folder, name)), { recursive: true })
    fs.writeFileSync(join(folder, name), bytes, 'base64')
  }
  return folder
}

export const kinds = {
  'encrypted backup archives': {
    ...onSqlite,
    expected: { generations: 1, notes: ['in the base backup', text] },
    define({ newNode, folder, mode }, facts) {
      const [archive, scratch] = [unpacked(folder, facts?.archive), unpacked(folder)]
      const source = new DatabaseSync(join(scratch, 'notes.sqlite'), { timeout: 5_000 })
      source.exec('PRAGMA journal_mode = WAL; CREATE TABLE note (text TEXT)')
      const add = (note) => source.prepare('INSERT INTO note VALUES (?)').run(note)
      add('in the base backup')
      const node = newNode({ namespace: 'archivist' })
      const timing = { everyMs: yearMs, retainMs: yearMs, logEveryMs: 200 }
      const options = { from: sqlite(source), to: files(archive), secret: secrets[0], ...timing }
      // Defined after the start, the reader's backup does not archive its own, other database.
      const started = mode === 'write' ? backup(node, 'notes', options) : undefined
      return {
        async write() {
          await started.wait()
          add(text)
          await started.wait()
          await node.stop()
          return { archive: packed(archive) }
        },
        async read() {
          const stored = backup(newNode({ namespace: 'archivist' }), 'notes', options)
          const into = join(scratch, 'restored.sqlite')
          await stored.restore({ into })
          const rows = new DatabaseSync(into).prepare('SELECT text FROM note ORDER BY rowid').all()
          const generations = (await all(stored.list())).length
          return { generations, notes: rows.map((row) => row.text) }
        },
      }
    },
  },
  // The reader is configured with the ranges from before the split.
  'split shard ranges': {
    ...onSqlite,
    expected: { a: [1, 2], b: [7_000, 8_000] },
    define({ newNode, folder, mode }, facts) {
      const at = unpacked(folder, facts?.shards)
      const [a, b] = ['a', 'b'].map((name) => new DatabaseSync(join(at, `${name}.sqlite`)))
      if (mode === 'write')
        for (const file of [a, b]) file.exec('CREATE TABLE account (id INT PRIMARY KEY)')
      const accounts = shards(newNode({ namespace: 'ledger' }), 'accounts', {
        databases: { a: sqlite(a), b: sqlite(b) },
        placement: byRange({ a: ['', ''] }),
        tables: { account: 'id' },
      })
      const insert = (id) =>
        accounts.shard(id).transaction((tx) => tx.prepare('INSERT INTO account VALUES (?)').run(id))
      const idsIn = (file) =>
        file
          .prepare('SELECT id FROM account ORDER BY id')
          .all()
          .map(({ id }) => id)
      return {
        async write() {
          for (const id of [1, 7_000]) await insert(id)
          const placement = byRange({ a: ['', '5000'], b: ['5000', ''] })
          await accounts.resharding.run({ databases: ['a', 'b'], placement })
          return { shards: packed(at) }
        },
        async read() {
          for (const id of [2, 8_000]) await insert(id)
          return { a: idsIn(a), b: idsIn(b) }
        },
      }
    },
  },
  // Three founders, because a smaller group stores no marker.
  'Raft groups': {
    ...onSqlite,
    expected: { repeated: 498, next: 495 },
    define({ newNode, newRuntime, folder }, facts) {
      const [members, at] = [['one', 'two', 'three'], unpacked(folder, facts?.logs)]
      const nodes = members.map((process) =>
        newNode({ namespace: 'venue', runtime: newRuntime({ process }) }),
      )
      const [tickets] = nodes.map((node, index) =>
        stateMachine(node, 'tickets', {
          protocol: raft({ members, folder: join(at, members[index]), timeoutMs: 60_000 }),
          initial: { left: 500 },
          apply: (state, sold) => {
            state.left -= sold
            return state.left
          },
        }),
      )
      return {
        async write() {
          await tickets.run(2, { id: 'order-1' })
          const records = await nodes[0].port('records')
          await until(async () => (await records.list('raft-groups', { limit: 1 })).length > 0)
          await Promise.all(nodes.map((node) => node.stop()))
          return { logs: packed(at) }
        },
        read: async () => ({
          repeated: await tickets.run(2, { id: 'order-1' }),
          next: await tickets.run(3, { id: 'order-2' }),
        }),
      }
    },
  },
}
