/**
 * The command lines of `holdfast cluster …`, which are validated before any member is contacted.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { type Command, command, type Operand } from '../command-line/command.ts'
import {
  flag,
  type OptionValues,
  optional,
  required,
  type ValueKind,
  withDefault,
} from '../command-line/option.ts'
import { address, listOf, oneOf, text, wholeNumber } from '../command-line/value-kinds.ts'
import type { OperatorCommand } from './commands.ts'
import type { ClusterAccess, OperatorRequest } from './request.ts'

const accessOptions = {
  'secret-file': optional(
    text('FILE'),
    'a file with one secret per line (default: HOLDFAST_CLUSTER_SECRET); without this or --tls-folder only loopback addresses are allowed',
  ),
  'tls-folder': optional(
    text('FOLDER'),
    'certificates instead of a secret: ca.crt, tls.crt, tls.key',
  ),
  'cluster-id': optional(text('NAME', 200), 'the name of the cluster (default: holdfast)'),
  json: flag('print one line of JSON'),
}
const connectOptions = {
  members: required(listOf(address), 'the addresses of any members; the others are discovered'),
  ...accessOptions,
}
const memberId = text('ID', 64)
const id: Operand = { name: 'ID', about: 'the id of the member' }
const newestEntriesMax = 2 ** 40

const peersKind: ValueKind<Readonly<Record<string, string>>> = {
  placeholder: 'ID=HOST:PORT,…',
  expected: 'ID=HOST:PORT,ID=HOST:PORT',
  parse(input) {
    const pairs = input.split(',').map((part) => {
      const at = part.indexOf('=')
      return [memberId.parse(part.slice(0, Math.max(at, 0))), address.parse(part.slice(at + 1))]
    })
    return pairs.flat().includes(undefined) ? undefined : Object.fromEntries(pairs)
  },
}

const start = command({
  name: 'cluster start',
  about: 'Runs one cluster member until it receives SIGTERM.',
  options: {
    id: required(memberId, 'the permanent id of the member'),
    listen: required(address, 'the address of the member'),
    folder: required(text('FOLDER'), 'the data folder of the member'),
    advertise: optional(
      address,
      'the address that others are given, if it is not the one of --listen',
    ),
    peers: optional(
      peersKind,
      'the members that the cluster begins with, itself among them; leave it out for a member that joins with "cluster add"',
    ),
    bootstrap: withDefault(
      oneOf(['all', 'majority', 'never']),
      'all',
      'which of --peers must respond before a member with an empty folder begins a new cluster; set "never" once the cluster runs',
    ),
    'election-ms': withDefault(wholeNumber(1, 600_000), '1000', 'the election timeout'),
    'read-by': withDefault(
      oneOf(['quorum', 'lease']),
      'quorum',
      'how the leader confirms its leadership for reads',
    ),
    'snapshot-every-entries': withDefault(
      wholeNumber(1, newestEntriesMax),
      '100000',
      'length of the log after which it is replaced by a snapshot',
    ),
    'state-bytes-max': optional(
      wholeNumber(1, Number.MAX_SAFE_INTEGER),
      'the quota of the state, above which growing writes are refused (default: about a quarter of the heap limit)',
    ),
    monitor: optional(
      address,
      'serve /health, /health/live and /metrics over HTTP at this address',
    ),
    ...accessOptions,
    'client-secret-file': optional(text('FILE'), 'secrets that admit clients only'),
    'operator-secret-file': optional(text('FILE'), 'secrets that admit operators only'),
    'allow-clients': optional(listOf(text('NAME', 300)), 'names in the certificates of clients'),
    'allow-operators': optional(
      listOf(text('NAME', 300)),
      'names in the certificates of operators',
    ),
  },
  async run(values) {
    const { runMember, readSecretsFile } = await import('./cluster.ts')
    return runMember({
      ...values,
      ...(await loadAccess(values)),
      roles: {
        clientSecret: readSecretsFile('--client-secret-file', values['client-secret-file']),
        operatorSecret: readSecretsFile('--operator-secret-file', values['operator-secret-file']),
        allow: { clients: values['allow-clients'], operators: values['allow-operators'] },
      },
      stateBytesMax: values['state-bytes-max'],
      electionMs: values['election-ms'],
      readBy: values['read-by'],
      snapshotEveryEntries: values['snapshot-every-entries'],
    })
  },
})

/** A command that has no options of its own. */
function simpleCommand(
  name: OperatorCommand,
  about: string,
  operands: readonly Operand[] = [],
): Command {
  return command({
    name: `cluster ${name}`,
    about,
    operands,
    options: connectOptions,
    run: (values, operands) => execute(name, values, { operands }),
  })
}

const force = flag('make the change even if it leaves no live majority')

function votersCommand(name: 'promote' | 'remove', about: string): Command {
  return command({
    name: `cluster ${name}`,
    about,
    operands: [id],
    options: { force, ...connectOptions },
    run: (values, operands) => execute(name, values, { operands, force: values.force }),
  })
}

const add = command({
  name: 'cluster add',
  about: 'Adds a running member as a learner, and waits until it has caught up.',
  operands: [id, { name: 'HOST:PORT', about: 'the address of the member' }],
  options: { 'no-wait': flag('do not wait until it has caught up'), ...connectOptions },
  async run(values, operands) {
    const [, hostAndPort = ''] = operands
    if (address.parse(hostAndPort) === undefined) {
      throw new InvalidArgumentError(
        `the address is ${shownValue(hostAndPort)}; expected HOST:PORT`,
      )
    }
    return execute('add', values, { operands, waits: !values['no-wait'] })
  },
})

const replace = command({
  name: 'cluster replace',
  about: 'Changes several members at once.',
  options: {
    voters: required(listOf(memberId), 'the complete new list of voters'),
    learners: optional(listOf(memberId), 'the complete new list of learners'),
    force,
    ...connectOptions,
  },
  run: (values, operands) =>
    execute('replace', values, {
      operands,
      force: values.force,
      voters: values.voters,
      learners: values.learners ?? [],
    }),
})

const backup = command({
  name: 'cluster backup',
  about: 'Writes the whole state into a new file.',
  operands: [{ name: 'FILE', about: 'it must not exist yet' }],
  options: {
    members: optional(listOf(address), 'the addresses of any members; the others are discovered'),
    folder: optional(
      text('FOLDER'),
      'instead of --members: the data folder of a stopped member, for a cluster that has lost its majority',
    ),
    ...accessOptions,
  },
  async run(values, operands) {
    const { members, folder } = values
    if ((members === undefined) === (folder === undefined)) {
      throw new InvalidArgumentError('give either --members or --folder')
    }
    return execute('backup', { ...values, members: members ?? [] }, { operands, folder })
  },
})

const status = command({
  name: 'cluster status',
  about: 'Shows the members, the leader and the replication progress.',
  options: connectOptions,
  notes:
    'It exits with 1 if there is no leader, or the members belong to separate clusters. It exits with 2 if one more failure would stop a cluster of several voters; unlike for invalid usage, it then prints the status.',
  run: (values, operands) => execute('status', values, { operands }),
})

export const clusterCommands: readonly Command[] = [
  start,
  status,
  add,
  votersCommand('promote', 'Promotes a learner to a voter.'),
  votersCommand('remove', 'Removes a member permanently. Its id cannot be reused.'),
  replace,
  simpleCommand('transfer', 'Makes a member the leader.', [id]),
  simpleCommand('snapshot', 'Makes every member write a snapshot and compact its log.'),
  backup,
  simpleCommand('restore', 'Restores a backup into a new, empty cluster.', [
    { name: 'FILE', about: 'written by "cluster backup"' },
  ]),
]

async function execute(
  name: OperatorCommand,
  values: OptionValues<typeof connectOptions>,
  overrides: Pick<OperatorRequest, 'operands'> & Partial<OperatorRequest>,
): Promise<number> {
  const { runOperatorCommand } = await import('./cluster.ts')
  const { members } = values
  const defaults = { waits: true, force: false, voters: [], learners: [] }
  return runOperatorCommand(name, {
    ...defaults,
    ...overrides,
    members,
    ...(await loadAccess(values)),
  })
}

async function loadAccess(values: OptionValues<typeof accessOptions>): Promise<ClusterAccess> {
  const { loadCertificates, loadSecrets } = await import('./cluster.ts')
  const { 'secret-file': secretFile, 'cluster-id': clusterId, json: asJson } = values
  const tls = loadCertificates(values['tls-folder'])
  return { credentials: { secret: loadSecrets(secretFile), tls, clusterId }, asJson }
}
