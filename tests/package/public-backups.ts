/**
 * The table of backups, for `public-api.ts`. Legal calls need real files, so the live tests make them.
 */
import { afterRestore, backup } from '../../src/api/data.ts'
import { files } from '../../src/api/drivers/files.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { erase, reencrypt } from '../../src/index.ts'
import { notYet, only, optional, options, signal, text } from './places.ts'
import { type Made, name, row } from './public-api.ts'

export function ofBackups(started: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  // Its parts are made, and never started.
  const node: HoldfastNode = { ...started, part: (_kind, _name, _options, make) => make() }
  const given = { from: sqlite('/orders.db'), to: files('/backups'), everyMs: 1_000, retainMs: 0 }
  const nightly = backup(node, 'orders', given)
  const moment = { at: notYet(optional(only(new Date(0)))), signal: notYet(signal) }
  const calls = {
    reencrypt: row(reencrypt, () => [
      notYet(only(node)),
      notYet(options({ signal: moment.signal })),
    ]),
    erase: row(erase, () => [
      // Without engines, so that nothing of the other rows is read.
      only({ ...node, driverOf: async () => undefined }),
      options({ text: text(), confirm: optional(only(false)), signal }),
    ]),
    afterRestore: row(afterRestore, () => [
      // Without engines, so that the positions which other rows name stay.
      only({ ...node, hasEngine: () => false, sharedPort: undefined }),
      notYet(options({ skip: optional(only(10)) })),
    ]),
    files: row(files, () => [text()]),
    backup: row(backup, () => [
      only(node),
      name(),
      options({
        ...Object.fromEntries(Object.entries(given).map(([key, good]) => [key, only(good)])),
        logEveryMs: optional(only(1_000)),
        ttlMs: optional(only(1_000)),
        scratchFolder: optional(text()),
        secret: optional(only('a secret of at least 32 characters')),
        replaces: optional(text()),
        unloggedTables: optional(only(['public.visit'])),
      }),
    ]),
    'backup().restore': row(nightly.restore, () => [options({ into: notYet(text()), ...moment })]),
    'backup().verify': row(nightly.verify, () => [notYet(options(moment))]),
    'backup().wait': row(nightly.wait, () => [notYet(options({ signal: moment.signal }))]),
  }
  return { calls, objects: { 'backup()': nightly } }
}
