/**
 * The administrative commands for a running cluster.
 */
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { InvalidArgumentError, UnavailableError } from '../../../core/errors/errors.ts'
import { type NodeRuntime, nodeRuntime } from '../../../core/runtime/nodejs/node-runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { backupClusterFolder } from '../../../drivers/cluster/backup/folder-backup.ts'
import {
  type ClusterOperator,
  clusterOperator,
  type MemberStatus,
} from '../../../drivers/cluster/operator.ts'
import { fileSize, withProgress } from '../progress.ts'
import {
  type ClusterStatus,
  exitCodeOfStatus,
  formatClusterStatus,
  mergeStatuses,
} from './cluster-status.ts'
import type { OperatorRequest } from './request.ts'

export interface CommandOutput {
  readonly json: object
  readonly text: string
  /** The exit code. The default is 0. */
  readonly code?: number
}

export type OperatorCommand =
  | 'status'
  | 'add'
  | 'promote'
  | 'remove'
  | 'replace'
  | 'transfer'
  | 'snapshot'
  | 'backup'
  | 'restore'

type Handler = (request: OperatorRequest) => Promise<CommandOutput>

/** How long the command waits for a new member to catch up. Replication continues afterwards. */
const catchUpMaxMs = 600_000
const pollEveryMs = 250
/** A member within this lag counts as caught up, because new entries keep arriving. */
const lagEntriesMax = 100

export const operatorCommands: Readonly<Record<OperatorCommand, Handler>> = {
  status: (request) =>
    withOperator(request, async (operator, runtime) => {
      const status = await fetchClusterStatus(request, runtime, operator)
      return {
        json: status,
        text: formatClusterStatus(status),
        code: exitCodeOfStatus(status),
      }
    }),
  add: (request) =>
    withOperator(request, async (operator, runtime) => {
      const [id = '', address = ''] = request.operands
      await requireIdAt(address, id, request, runtime)
      const configuration = await withProgress(`adding ${id}`, () =>
        operator.addLearner(id, address),
      )
      if (request.waits) await waitForCatchUp(id, request, operator, runtime)
      const caughtUp = request.waits
      const text = `${id} is a learner${caughtUp ? ' and has caught up: promote it' : ''}`
      return { json: { done: 'add', id, caughtUp, configuration }, text }
    }),
  promote: (request) =>
    withOperator(request, async (operator) => {
      const [id = ''] = request.operands
      const configuration = await withProgress(`promoting ${id}`, () =>
        operator.promote(id, { force: request.force }),
      )
      const text = `${id} votes; voters: ${configuration.voters.join(', ')}`
      return { json: { done: 'promote', id, configuration }, text }
    }),
  remove: (request) =>
    withOperator(request, async (operator) => {
      const [id = ''] = request.operands
      const configuration = await withProgress(`removing ${id}`, () =>
        operator.remove(id, { force: request.force }),
      )
      const text = `${id} has left for good; voters: ${configuration.voters.join(', ')}`
      return { json: { done: 'remove', id, configuration }, text }
    }),
  replace: (request) =>
    withOperator(request, async (operator) => {
      const { voters, learners, force } = request
      const configuration = await withProgress('replacing', () =>
        operator.replace(voters, learners, { force }),
      )
      const text = `voters: ${configuration.voters.join(', ')}`
      return { json: { done: 'replace', configuration }, text }
    }),
  transfer: (request) =>
    withOperator(request, async (operator) => {
      const [id = ''] = request.operands
      await withProgress(`handing over to ${id}`, () => operator.transfer(id))
      return { json: { done: 'transfer', leader: id }, text: `${id} leads` }
    }),
  snapshot: (request) =>
    withOperator(request, async (operator, runtime) => {
      const { members } = await fetchClusterStatus(request, runtime, operator)
      const addresses = [...new Set(members.map(({ address }) => address))]
      const all = clusterOperator(runtime, { members: addresses, ...request.credentials })
      try {
        const taken = await withProgress('writing snapshots', () => all.snapshot())
        if (taken === 0) throw new UnavailableError('no member wrote a snapshot')
        const text = `${taken} of ${members.length} members wrote a snapshot`
        return { json: { done: 'snapshot', taken, members: members.length }, text }
      } finally {
        await all.close()
      }
    }),
  async backup(request) {
    const path = resolve(request.operands[0] ?? '')
    if (existsSync(path)) throw new InvalidArgumentError(`${path} is there already`)
    if (request.folder !== undefined) return backupFolder(resolve(request.folder), path)
    return withOperator(request, async (operator) => {
      const sizeBytes = await withBackupProgress(path, () => operator.backup(path))
      const text = `${sizeBytes} bytes in ${path}`
      return { json: { done: 'backup', path, sizeBytes }, text }
    })
  },
  restore: (request) =>
    withOperator(request, async (operator) => {
      const path = resolve(request.operands[0] ?? '')
      if (!existsSync(path)) throw new InvalidArgumentError(`there is no ${path}`)
      const namespaces = await withProgress('restore', () => operator.restore(path))
      const text = `restored ${namespaces} namespaces from ${path}`
      return { json: { done: 'restore', path, namespaces }, text }
    }),
}

function withBackupProgress<Result>(path: string, work: () => Promise<Result>): Promise<Result> {
  return withProgress('backup', work, () => `${fileSize(`${path}.new`)} bytes`)
}

async function backupFolder(folder: string, path: string): Promise<CommandOutput> {
  const runtime = nodeRuntime()
  try {
    const backup = await withBackupProgress(path, () =>
      backupClusterFolder(runtime, { folder, path }),
    )
    const { id, term, lastIndex, commitIndex, sizeBytes } = backup
    const text = [
      `${sizeBytes} bytes in ${path}`,
      `member ${id}: term ${term}, last index ${lastIndex} (known to be committed: ${commitIndex})`,
      'Of several survivors, restore the one with the highest term, and then the highest last index.',
    ].join('\n')
    return { json: { done: 'backup', path, ...backup }, text }
  } finally {
    await runtime.close()
  }
}

async function withOperator(
  request: OperatorRequest,
  work: (operator: ClusterOperator, runtime: NodeRuntime) => Promise<CommandOutput>,
): Promise<CommandOutput> {
  const runtime = nodeRuntime()
  try {
    const { members } = request
    const operator = clusterOperator(runtime, { members, ...request.credentials })
    try {
      return await work(operator, runtime)
    } finally {
      await operator.close()
    }
  } finally {
    await runtime.close()
  }
}

const fetchClusterStatus = (...query: Parameters<typeof fetchStatuses>): Promise<ClusterStatus> =>
  fetchStatuses(...query).then(mergeStatuses)

/** Queries the members on the command line, and then the others in the newest configuration. */
async function fetchStatuses(
  request: OperatorRequest,
  runtime: NodeRuntime,
  operator: ClusterOperator,
): Promise<readonly MemberStatus[]> {
  const statuses = await operator.status()
  const others = mergeStatuses(statuses)
    .members.map(({ address }) => address)
    .filter((address) => !statuses.some((queried) => queried.address === address))
  if (others.length === 0) return statuses
  const othersOperator = clusterOperator(runtime, {
    members: [...new Set(others)],
    ...request.credentials,
  })
  try {
    return [...statuses, ...(await othersOperator.status())]
  } finally {
    await othersOperator.close()
  }
}

/** A learner with a mistyped id would never catch up. A member that does not respond may start later, so it is no error. */
async function requireIdAt(
  address: string,
  id: string,
  request: OperatorRequest,
  runtime: NodeRuntime,
): Promise<void> {
  const operator = clusterOperator(runtime, { members: [address], ...request.credentials })
  const [status] = await operator.status().catch(() => [])
  await operator.close()
  const found = status?.report?.id ?? id
  if (found !== id)
    throw new InvalidArgumentError(`the member at ${address} is "${found}"; expected "${id}"`)
}

async function waitForCatchUp(
  id: string,
  request: OperatorRequest,
  operator: ClusterOperator,
  runtime: NodeRuntime,
): Promise<void> {
  let progressText = 'nothing yet'
  const wait = async (): Promise<void> => {
    const untilMs = runtime.clock.monotonicMs() + catchUpMaxMs
    while (runtime.clock.monotonicMs() < untilMs) {
      for (const { report } of await fetchStatuses(request, runtime, operator)) {
        if (report?.raft.role !== 'leader') continue
        const { followers, commit } = report.raft
        const match = followers.find((follower) => follower.id === id)?.match ?? 0
        progressText = `${match} of ${commit} entries`
        if (match > 0 && commit - match <= lagEntriesMax) return
      }
      await sleep(runtime.timers, pollEveryMs)
    }
    throw new UnavailableError(`"${id}" was added, but has not caught up: is it running?`)
  }
  await withProgress(`${id} catches up`, wait, () => progressText)
}
