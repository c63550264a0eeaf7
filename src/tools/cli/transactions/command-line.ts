/**
 * The command lines of `holdfast transactions …`.
 */
import { type Command, command, type Operand } from '../command-line/command.ts'
import { flag, type Option, optional, required, withDefault } from '../command-line/option.ts'
import { oneOf, text, wholeNumber } from '../command-line/value-kinds.ts'
import { storeForms, storeOptions } from '../store/store-options.ts'

/** The options that select the namespace and its store. */
export const nodeOptions: {
  readonly namespace: Option<string>
  readonly file: Option<string | undefined>
  readonly engine: Option<string | undefined>
} = {
  namespace: required(text('NAME', 100), 'the namespace of the node'),
  file: optional(
    text('FILE'),
    'the SQLite file with the records (default: the default file of a node)',
  ),
  engine: optional(
    text('MODULE'),
    'for other engines: a JavaScript module that exports the driver as "otherwise"',
  ),
}
const recordOptions = {
  ...nodeOptions,
  namespace: storeOptions.namespace,
  store: optional(
    text('URL'),
    `the engine of the records: ${storeForms} (default: HOLDFAST_STORE)`,
  ),
  schema: storeOptions.schema,
}
const branchOptions = {
  ...recordOptions,
  'database-schema': optional(text('NAME', 63), 'the Postgres schema of the tables in DATABASE'),
  'without-records': flag('the records are lost: treat every branch as one without a record'),
}
const database: Operand = {
  name: 'DATABASE',
  about: 'the database of a step: postgres://…, mysql://… or mariadb://…',
}
const json = flag('one line of JSON for each')
const idOperand: Operand = { name: 'ID', about: 'the id of the transaction' }
const operands = [{ name: 'NAME', about: 'the name of the saga, TCC or commit' }, idOperand]
const notes =
  'It acts only on a parked transaction. The request is stored, and a process that has the definition carries it out.'
const load = () => import('./transactions.ts')

export const transactionCommands: readonly Command[] = [
  command({
    name: 'transactions list',
    about: 'Lists sagas, TCC, two-phase and three-phase commits.',
    options: {
      ...recordOptions,
      name: optional(text('NAME', 100), 'only those of this name'),
      status: optional(
        oneOf(['running', 'parked', 'ended', 'abandoned', 'failing', 'old']),
        'only these',
      ),
      limit: withDefault(wholeNumber(1), '100', 'the most transactions to list'),
      json,
    },
    run: async (values) => (await load()).list(values),
  }),
  command({
    name: 'transactions show',
    about: 'Shows the transactions of one id, with their steps and times.',
    operands: [idOperand],
    options: { ...recordOptions, json },
    run: async (values, [id = '']) => (await load()).show(values, id),
  }),
  command({
    name: 'transactions retry',
    notes,
    operands,
    about: 'Retries the step of a parked transaction.',
    options: recordOptions,
    run: async (values, [name = '', id = '']) =>
      (await load()).act({ ...values, action: 'retry', name, id }),
  }),
  command({
    name: 'transactions skip',
    notes,
    operands,
    about: 'Skips the step of a parked transaction, as if it had completed.',
    options: {
      ...recordOptions,
      step: required(text('STEP', 100), 'the step that you have fixed by hand'),
    },
    run: async (values, [name = '', id = '']) =>
      (await load()).act({ ...values, action: 'skip', name, id }),
  }),
  command({
    name: 'transactions roll-back',
    notes,
    operands,
    about: 'Rolls back a saga that is parked at a pivot which did not take effect.',
    options: {
      ...recordOptions,
      reason: required(text('TEXT', 500), 'the reason, which is stored with the outcome'),
    },
    run: async (values, [name = '', id = '']) =>
      (await load()).act({ ...values, action: 'roll-back', name, id }),
  }),
  command({
    name: 'transactions force',
    notes:
      'It also ends a transaction whose remote branch responds with 425 to a call that must succeed. For a TCC or commit, a process that has the definition carries it out.',
    operands,
    about: 'Ends a parked transaction as it is, as mixed.',
    options: {
      ...recordOptions,
      reason: required(text('TEXT', 500), 'the reason, which is stored with the outcome'),
    },
    run: async (values, [name = '', id = '']) =>
      (await load()).act({ ...values, action: 'force', name, id }),
  }),
  command({
    name: 'transactions retry-all',
    about: 'Retries all parked transactions.',
    operands: [{ name: 'NAME', about: 'only those of this name', count: 'at most one' }],
    options: recordOptions,
    run: async (values, [name]) => (await load()).retryAll(values, name),
  }),
  command({
    name: 'transactions branches',
    about: 'Lists prepared branches that no record owns, with their age.',
    operands: [database],
    options: { ...branchOptions, json },
    run: async (values, [url = '']) => (await import('./branches.ts')).listBranches(values, url),
  }),
  command({
    name: 'transactions end-branch',
    about: 'Commits or rolls back a prepared branch.',
    notes:
      'End all branches of a transaction the same way. If a record owns the branch, only its decision is accepted.',
    operands: [database, { name: 'BRANCH', about: 'as "transactions branches" prints it' }],
    options: { ...branchOptions, as: required(oneOf(['committed', 'rolled-back']), 'the outcome') },
    run: async (values, [url = '', branch = '']) =>
      (await import('./branches.ts')).endBranch(values, url, branch),
  }),
]
