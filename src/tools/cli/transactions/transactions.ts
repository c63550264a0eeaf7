/**
 * `holdfast transactions`: the lists and actions of `holdfast work` for transactions, across their names. It never runs a step.
 */

import { existsSync } from 'node:fs'
import process from 'node:process'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { openSagaSource } from '../../console/work/sagas/source.ts'
import { createStoredWork, type StoredWork } from '../../console/work/stored-work.ts'
import type { WorkAction, WorkDetail, WorkEntry, WorkTarget } from '../../console/work/types.ts'
import { exitCodeOf } from '../command-line/exit-code.ts'
import { printErrorLine, printLine } from '../command-line/output.ts'
import { type EngineChoice, withNode } from '../engine-choice.ts'
import { openNode } from '../store/open-node.ts'
import { chooseNamespace, listSqliteNamespaces } from '../store/sqlite-store.ts'
import { joinFields } from '../work/format.ts'
import { applyToEnd, listEntries } from '../work/pages.ts'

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
  const usesEnvironment = !file && !engine && Boolean(process.env.HOLDFAST_STORE)
  const hasUrl = store !== undefined || usesEnvironment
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

const withWork = (target: NodeTarget, run: (work: StoredWork) => Promise<number>) =>
  withRecords(target, async (node) => {
    await node.port('records') // an engine without records must not look like one without transactions
    return run(createStoredWork(node, { saga: openSagaSource }))
  })

async function listNames(work: StoredWork, name: string | undefined): Promise<string[]> {
  if (name !== undefined) return [name]
  return (await work.names('saga')).names.map((item) => item.name).sort()
}

export function retryAll(target: NodeTarget, only: string | undefined): Promise<number> {
  return withWork(target, async (work) => {
    const filter = { status: 'parked' }
    let count = 0
    for (const name of await listNames(work, only)) {
      const { applied, failure } = await applyToEnd(work, {
        kind: 'saga',
        name,
        action: 'retry',
        filter,
      })
      count += applied
      if (failure)
        return warn(`after ${count} requests: ${failure.message}`, exitCodeOf[failure.outcome])
    }
    printLine(`parked transactions to be retried: ${count}`)
    return 0
  })
}

const attentions = ['abandoned', 'failing', 'old']
/** The statuses of `holdfast work` that each status of `find` stands for. */
const statusGroups: Readonly<Record<string, readonly string[]>> = {
  parked: ['parked'],
  running: [...attentions, 'running'],
  ended: ['mixed', 'rolled-back', 'committed', 'discarded'],
}

export function list({ name: only, status, limit, json, ...target }: ListRequest): Promise<number> {
  const statuses = status ? (statusGroups[status] ?? [status]) : Object.values(statusGroups).flat()
  const filters = statuses.map((item) => ({ status: item }))
  return withWork(target, async (work) => {
    let count = 0
    for (const name of await listNames(work, only)) {
      const entries = listEntries(work, { kind: 'saga', name }, filters, Math.min(limit + 1, 1_000))
      for await (const entry of entries) {
        const view = await readView(work, entry)
        if (view === undefined) continue
        if (count === limit) return warn(`there are more than ${limit}; raise --limit`, 0)
        printLine(json ? JSON.stringify(view) : formatListed(view))
        count += 1
      }
    }
    return count === 0 ? warn('there is none', 0) : 0
  })
}

type TransactionView = NonNullable<WorkDetail['transaction']> & {
  readonly attention?: string
  readonly flags?: readonly string[]
}

async function readView(
  work: StoredWork,
  { name, id }: WorkEntry,
): Promise<TransactionView | undefined> {
  const { transaction, status = '', flags = [] } = (await work.show('saga', name, id)) ?? {}
  if (transaction === undefined) return undefined
  const allFlags = status === 'discarded' ? [...flags, status] : flags
  return {
    ...transaction,
    ...(attentions.includes(status) && { attention: status }),
    ...(allFlags.length > 0 && { flags: allFlags }),
  }
}

const undecidedLine =
  '  no decision yet; calls are not stored one by one, so a waiting step may have been called'

export function show(target: NodeTarget & { readonly json: boolean }, id: string): Promise<number> {
  return withWork(target, async (work) => {
    const { entries, failures } = await work.find(id)
    for (const entry of entries) {
      const view = await readView(work, entry)
      if (view === undefined) continue
      const lines = target.json ? [JSON.stringify(view)] : formatView(view)
      for (const line of lines) printLine(line)
    }
    if (failures[0]) return warn(failures[0].message, exitCodeOf[failures[0].outcome])
    return entries.length > 0 ? 0 : warn(`no transaction has the id ${shownValue(id)}`, 1)
  })
}

interface ActRequest extends NodeTarget, Pick<WorkTarget, 'step' | 'reason'> {
  readonly action: WorkAction
  readonly name: string
  readonly id: string
}

export function act({ action, name, id, step, reason, ...target }: ActRequest): Promise<number> {
  return withWork(target, async (work) => {
    const request = { kind: 'saga', name, action, ids: [id], step, reason } as const
    const { applied, requested, failure } = await applyToEnd(work, request)
    if (failure) return warn(failure.message, exitCodeOf[failure.outcome])
    if (applied === 0) return warn('nothing was changed', 1)
    const outcome = requested
      ? 'is requested; "holdfast transactions show" tells the result'
      : 'is done'
    printLine(`${name} ${id}: ${action} ${outcome}`)
    return 0
  })
}

function formatView(view: TransactionView): string[] {
  const undecided = view.status === 'running' ? [undecidedLine] : []
  const decision = view.decision ? [`  decision: ${view.decision}`] : undecided
  return [formatHeadline(view), ...decision, ...view.steps.map(formatStep)]
}

function formatHeadline(view: TransactionView): string {
  const { name, id, status, end, attention, flags } = view
  const reason = end === undefined || end.status === 'committed' ? view.reason : end.reason
  const state = `${end?.status ?? status}${flags ? ` (${flags.join(', ')})` : ''}`
  return joinFields(name, id, reason === undefined ? state : `${state}: ${reason}`, attention)
}

function formatListed(view: TransactionView): string {
  const { status, decision, failure } = view
  if (status !== 'running') return formatHeadline(view)
  return joinFields(
    formatHeadline(view),
    decision && `decision: ${decision}`,
    failure && `${failure.step} failed, attempt ${failure.attempts}: ${failure.error}`,
  )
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
