/**
 * `holdfast transactions` reads stored transactions and records operator requests. It never runs a step.
 */

import { existsSync } from 'node:fs'
import process from 'node:process'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { findTransactions } from '../../../features/transactions/find-transactions/find-transactions.ts'
import {
  type ListedTransaction,
  listStoredTransactions,
  type OperatorRequest,
  retryStoredTransactions,
  runOperatorAction,
  type TransactionView,
} from '../../../features/transactions/find-transactions/stored-transactions.ts'
import { printErrorLine, printLine } from '../command-line/output.ts'
import { type EngineChoice, withNode } from '../engine-choice.ts'
import { openNode } from '../store/open-node.ts'
import { chooseNamespace, listSqliteNamespaces } from '../store/sqlite-store.ts'

export interface NodeTarget extends EngineChoice {
  readonly namespace: string | undefined
  readonly store: string | undefined
  readonly schema: string | undefined
}

interface ListRequest extends NodeTarget {
  readonly name: string | undefined
  readonly status: string | undefined
  readonly limit: number
  readonly json: boolean
}

/** A misspelt namespace must not look like one without parked transactions. */
export async function withRecords(
  target: NodeTarget,
  work: (node: HoldfastNode) => Promise<number>,
): Promise<number> {
  const { file, engine, namespace, store } = target
  if (file !== undefined && store !== undefined)
    throw new InvalidArgumentError('--file and --store were given; expected one of them')
  const hasUrl = store !== undefined || (!file && !engine && process.env.HOLDFAST_STORE)
  if (hasUrl || namespace === undefined) {
    const node = await openNode({
      ...target,
      store: store ?? file,
      queues: undefined,
      jobs: undefined,
      database: undefined,
    })
    return work(node).finally(() => node.stop())
  }
  if (file && existsSync(file)) chooseNamespace(namespace, listSqliteNamespaces(file) ?? [])
  return withNode({ file, engine, namespace }, work)
}

export function retryAll(target: NodeTarget, name: string | undefined): Promise<number> {
  return withRecords(target, async (node) => {
    printLine(`parked transactions to be retried: ${await retryStoredTransactions(node, name)}`)
    return 0
  })
}

export function list({ name, status, limit, json, ...target }: ListRequest): Promise<number> {
  return withRecords(target, async (node) => {
    const { found, isPartial } = await listStoredTransactions(node, { name, status })
    if (isPartial)
      warn('not all unfinished transactions were checked, so more may need attention', 0)
    let count = 0
    for await (const view of found) {
      if (count++ === limit) return warn(`there are more than ${limit}; raise --limit`, 0)
      printLine(json ? JSON.stringify(view) : formatListed(view))
    }
    return count === 0 && !(isPartial && status) ? warn('there is none', 0) : 0
  })
}

const undecidedLine =
  '  no decision yet; calls are not stored one by one, so a waiting step may have been called'

export function show(target: NodeTarget & { readonly json: boolean }, id: string): Promise<number> {
  return withRecords(target, async (node) => {
    const views = await findTransactions(node, id)
    for (const view of views) {
      const undecided = view.status === 'running' ? [undecidedLine] : []
      const decision = view.decision ? [`  decision: ${view.decision}`] : undecided
      const lines = target.json
        ? [JSON.stringify(view)]
        : [formatHeadline(view), ...decision, ...view.steps.map(formatStep)]
      for (const line of lines) printLine(line)
    }
    return views.length > 0 ? 0 : warn(`no transaction has the id ${shownValue(id)}`, 1)
  })
}

export function act(request: NodeTarget & OperatorRequest): Promise<number> {
  const { action, name, id, step } = request
  return withRecords(request, async (node) => {
    if (!(await runOperatorAction(node, request))) {
      const where = step === undefined ? '' : ` at step ${step}`
      return warn(`${name} ${id} is not parked${where}; nothing was changed`, 1)
    }
    printLine(
      `${name} ${id}: ${action} is requested; "holdfast transactions show" tells the result`,
    )
    return 0
  })
}

function formatHeadline({ name, id, status, end, reason: parked }: TransactionView): string {
  const reason = end === undefined || end.status === 'committed' ? parked : end.reason
  return `${name}  ${id}  ${end?.status ?? status}${reason === undefined ? '' : `: ${reason}`}`
}

function formatListed(view: ListedTransaction): string {
  const { status, attention, decision, failure } = view
  if (status !== 'running') return formatHeadline(view)
  const facts = [
    attention,
    decision && `decision: ${decision}`,
    failure && `${failure.step} failed, attempt ${failure.attempts}: ${failure.error}`,
  ]
  return [formatHeadline(view), ...facts.filter(Boolean)].join('  ')
}

function formatStep({
  name,
  status,
  address,
  attempts,
  startedAtMs,
  endedAtMs,
  error,
}: TransactionView['steps'][number]): string {
  const times = [startedAtMs, endedAtMs].flatMap((ms) =>
    ms === undefined ? [] : new Date(ms).toISOString(),
  )
  return `  ${name}${address ? ` (${address})` : ''}  ${status}  attempts: ${attempts}  ${times.join(' to ')}  ${error ?? ''}`.trimEnd()
}

export function warn(text: string, exitCode: number): number {
  printErrorLine(text)
  return exitCode
}
