/**
 * The command lines of `holdfast locks …`.
 */
import { lockKinds } from '../../console/work/locks/lease-names.ts'
import { type Command, command, type Operand } from '../command-line/command.ts'
import { flag, optional, withDefault } from '../command-line/option.ts'
import { oneOf, text, wholeNumber } from '../command-line/value-kinds.ts'
import { leasesOption, storeForms, storeNotes, storeOptions } from '../store/store-options.ts'

const common = {
  store: optional(text('URL'), storeForms),
  namespace: storeOptions.namespace,
  schema: storeOptions.schema,
  leases: leasesOption,
  engine: storeOptions.engine,
  kind: optional(oneOf(lockKinds), 'only this kind'),
  json: flag('one line of JSON for each result'),
}
const name: Operand = {
  name: 'NAME',
  about: 'the name of the lock, semaphore, read-write lock or election',
}
const key: Operand = { name: 'KEY', about: 'the key; an election has none', count: 'at most one' }
const load = () => import('./locks.ts')

export const lockCommands: readonly Command[] = [
  command({
    name: 'locks list',
    about: 'Lists the held locks and semaphores and the elected leaders of a store.',
    notes: storeNotes,
    operands: [{ ...name, count: 'at most one' }],
    options: {
      ...common,
      text: optional(text('TEXT', 512), 'only those whose kind, name or key contains this'),
      all: flag("also Holdfast's own leases, such as those of schedules and outboxes"),
      limit: withDefault(wholeNumber(1), '100', 'the most keys to list'),
    },
    run: async (values, [name]) => (await load()).list(values, name),
  }),
  command({
    name: 'locks show',
    about: 'Shows the holders and waiters of one key, or the leader and candidates of an election.',
    notes: storeNotes,
    operands: [name, key],
    options: common,
    run: async (values, [name = '', key]) => (await load()).show({ ...values, name, key }),
  }),
  command({
    name: 'locks evict',
    about: 'Force-releases one key from all its holders, or ends the term of a leader.',
    notes: `The holders notice at their next renewal; until then only fencing stops their writes. ${storeNotes}`,
    operands: [name, key],
    options: {
      ...common,
      token: optional(text('TOKEN', 20), 'only if a holder still has this token'),
      reason: optional(text('TEXT', 500), 'why, for the log of actions'),
    },
    run: async (values, [name = '', key]) => (await load()).evict({ ...values, name, key }),
  }),
]
