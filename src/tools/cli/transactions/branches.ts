/**
 * Lists and ends the prepared branches of a database that no stored transaction will finish.
 *
 * A branch is one database's part of a distributed transaction. Once prepared, it holds its locks until it is committed or rolled
 * back. The log is the coordinators' stored records, one per transaction, and a record holds the decision. There are two kinds:
 * - A local branch (`hf-…`) was prepared by the coordinator itself. `parseBranch` accepts only these, and the record that
 *   `findOwner` returns will finish it.
 * - A remote branch (`hb-…`) was prepared by `branch()` in a service that a coordinator called. `findCallers` finds its record
 *   only if the calling service uses the log that this command has opened.
 *
 * Ending a branch against its decision would break atomicity. So if a record is found, `endBranch` accepts only the recorded
 * outcome, and refuses while there is none. Without a record, or with `--without-records`, it trusts the operator.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type {
  BranchDatabase,
  BranchId,
  BranchOutcome,
  BranchStore,
} from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Database } from '../../../core/ports/transaction.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import { nodeRuntime } from '../../../core/runtime/nodejs/node-runtime.ts'
import {
  commitPrefix,
  type StoredCommit,
} from '../../../features/transactions/coordinator/state.ts'
import {
  formatBranch,
  searchOwner,
} from '../../../features/transactions/two-phase-commit/recovery.ts'
import { parseBranch } from '../../../features/transactions/two-phase-commit/resources.ts'
import { printLine } from '../command-line/output.ts'
import { serverDriver } from '../store/drivers.ts'
import { type NodeTarget, warn, withRecords } from './transactions.ts'

interface BranchTarget extends NodeTarget {
  readonly 'database-schema': string | undefined
  readonly 'without-records': boolean
}

type BranchDriver = BranchDatabase<unknown> & Database<unknown>

async function openDatabase(url: string, target: BranchTarget) {
  const options = { schema: target['database-schema'], migrate: false }
  const driver = (await serverDriver(url, options)) as BranchDriver | undefined
  if (driver?.branches === undefined) {
    throw new InvalidArgumentError(
      'DATABASE is not a known URL; expected postgres://…, mysql://… or mariadb://…',
    )
  }
  const store = driver.branches(nodeRuntime()) as BranchStore<unknown>
  // `hb-` marks the XA branches of `branch()`, whose records are in the calling service.
  const prepared = (await store.prepared()).filter(({ key }) => /^h[fb]-/.test(key))
  return { driver, store, prepared }
}

const withLog = (target: BranchTarget, work: (node?: HoldfastNode) => Promise<number>) =>
  target['without-records'] ? work() : withRecords(target, work)

async function findOwner(node: HoldfastNode, id: BranchId): Promise<StoredCommit | undefined> {
  const log = decisions(node.runtime, await node.port('records'))
  for (const search = searchOwner(log, id); ;) {
    const { done, value } = await search.next()
    if (done) return value === undefined ? undefined : log.find(value)
  }
}

/**
 * Finds the records of remote branches. The label of such a branch starts with the global transaction id (`gid`). The log has no
 * index of these ids, so one scan looks for all branches together.
 */
async function findCallers(
  node: HoldfastNode,
  ids: readonly BranchId[],
): Promise<ReadonlyMap<BranchId, StoredCommit>> {
  const log = decisions(node.runtime, await node.port('records'))
  const remote = ids.filter((id) => !parseBranch(id))
  const found = new Map<BranchId, StoredCommit>()
  for (let after: string | undefined = commitPrefix; after && found.size < remote.length;) {
    const page: readonly StoredCommit[] = await log.list({
      prefix: commitPrefix,
      after,
      limit: 500,
    })
    const byGid = new Map(page.map((record) => [record.state?.gid, record]))
    for (const id of remote) {
      const record = byGid.get(id.label.split('.')[0])
      if (record !== undefined) found.set(id, record)
    }
    after = page.at(-1)?.key
  }
  return found
}

/** MySQL and MariaDB do not say when a transaction was prepared. */
async function ageOf(driver: BranchDriver, id: BranchId): Promise<number | undefined> {
  const parts = parseBranch(id)
  if (parts !== undefined) return Math.max(0, nodeRuntime().clock.wallMs() - parts.startedAtMs)
  if (driver.dialect !== 'postgres') return undefined
  const { ask, release } = await driver.session()
  const text =
    'SELECT extract(epoch FROM now() - prepared) AS age FROM pg_prepared_xacts WHERE gid = ?'
  const [row] = await ask(text, formatBranch(id)).finally(() => release(true))
  return row && Math.round(1_000 * Number(row.age))
}

export async function listBranches(
  target: BranchTarget & { readonly json: boolean },
  url: string,
): Promise<number> {
  const { driver, prepared } = await openDatabase(url, target)
  return withLog(target, async (node) => {
    const callers = node && (await findCallers(node, prepared))
    let count = 0
    for (const id of prepared) {
      if (node && (await findOwner(node, id))) continue
      // An unsettled transaction will still finish its remote branch. A settled one has left the branch prepared because an
      // operator skipped or forced it, and makes no further call, so the branch is listed.
      const caller = callers?.get(id)
      if (caller !== undefined && caller.status !== 'settled') continue
      const decision = caller?.outcome?.status
      count += 1
      const branch = formatBranch(id)
      const ageMs = await ageOf(driver, id)
      const isRemote = !parseBranch(id)
      const age = ageMs === undefined ? 'unknown' : `${Math.round(ageMs / 1_000)} s`
      const hint = decision ? `its decision is ${decision}` : 'its record is in the calling service'
      const note = isRemote ? `  ${hint}` : ''
      printLine(
        target.json
          ? JSON.stringify({ branch, ageMs, isRemote, decision })
          : `${branch}  age: ${age}${note}`,
      )
    }
    return count === 0 ? warn('there is none', 0) : 0
  })
}

export async function endBranch(
  target: BranchTarget & { readonly as: BranchOutcome },
  url: string,
  branch: string,
): Promise<number> {
  const { store, prepared } = await openDatabase(url, target)
  const id = prepared.find((other) => formatBranch(other) === branch)
  if (id === undefined)
    return warn('that branch is not prepared in this database; nothing was changed', 1)
  return withLog(target, async (node) => {
    const owner = node && ((await findOwner(node, id)) ?? (await findCallers(node, [id])).get(id))
    if (owner !== undefined && owner.outcome?.status !== target.as) {
      const decision =
        owner.outcome?.status ?? 'not decided; start a process that has this database'
      return warn(`nothing was changed: the transaction of this branch is ${decision}`, 1)
    }
    const status = await store.finish(id, target.as)
    printLine(`${branch}: ${status}`)
    return status === target.as ? 0 : warn('another process had ended it the other way', 1)
  })
}
