/**
 * `holdfast transactions` reads stored transactions and records operator requests. It never runs a step.
 */
import { existsSync } from 'node:fs'
import process from 'node:process'
import { shownValue } from '../../ports/arguments.ts'
import { findTransactions } from '../../transactions/find-transactions/find-transactions.ts'
import {
  listStoredTransactions,
  type OperatorRequest,
  runOperatorAction,
  type TransactionView,
} from '../../transactions/find-transactions/stored-transactions.ts'
import { type EngineChoice, withNode } from '../engine-choice.ts'
import { chosenNamespace, sqliteNamespaces } from '../store/sqlite-store.ts'

interface Place extends EngineChoice {
  readonly namespace: string
}

interface ListRequest extends Place {
  readonly name: string | undefined
  readonly status: string | undefined
  readonly limit: number
  readonly json: boolean
}

/** A misspelt namespace must not look like one without parked transactions. */
const withRecords: typeof withNode = (place, work) => {
  const { file, namespace } = place
  if (file && existsSync(file)) chosenNamespace(namespace, sqliteNamespaces(file) ?? [])
  return withNode(place, work)
}

export function list({ name, status, limit, json, ...place }: ListRequest): Promise<number> {
  return withRecords(place, async (node) => {
    let count = 0
    for await (const view of listStoredTransactions(node, name)) {
      if (view.status !== (status ?? view.status)) continue
      if (count++ === limit) return remark(`there are more than ${limit}; raise --limit`, 0)
      print(json ? JSON.stringify(view) : headline(view))
    }
    return count === 0 ? remark('there is none', 0) : 0
  })
}

export function show(place: Place & { readonly json: boolean }, id: string): Promise<number> {
  return withRecords(place, async (node) => {
    const views = await findTransactions(node, id)
    for (const view of views) {
      const lines = place.json
        ? [JSON.stringify(view)]
        : [headline(view), ...view.steps.map(stepLine)]
      for (const line of lines) print(line)
    }
    return views.length > 0 ? 0 : remark(`no transaction has the id ${shownValue(id)}`, 1)
  })
}

export function act(request: Place & OperatorRequest): Promise<number> {
  const { action, name, id, step } = request
  return withRecords(request, async (node) => {
    if (!(await runOperatorAction(node, request))) {
      const where = step === undefined ? '' : ` at step ${step}`
      return remark(`${name} ${id} is not parked${where}; nothing was changed`, 1)
    }
    print(`${name} ${id}: ${action} is requested; "holdfast transactions show" tells the result`)
    return 0
  })
}

function headline({ name, id, status, end, reason: parked }: TransactionView): string {
  const reason = end === undefined || end.status === 'committed' ? parked : end.reason
  return `${name}  ${id}  ${end?.status ?? status}${reason === undefined ? '' : `: ${reason}`}`
}

function stepLine({
  name,
  status,
  attempts,
  startedAtMs,
  endedAtMs,
  error,
}: TransactionView['steps'][number]): string {
  const times = [startedAtMs, endedAtMs].flatMap((ms) =>
    ms === undefined ? [] : new Date(ms).toISOString(),
  )
  return `  ${name}  ${status}  attempts: ${attempts}  ${times.join(' to ')}  ${error ?? ''}`.trimEnd()
}

/** Ids and reasons are untrusted, so they must not inject terminal escapes. */
function print(line: string): void {
  process.stdout.write(`${line.replaceAll(/\p{Cc}/gu, ' ')}\n`)
}

function remark(text: string, exitCode: number): number {
  process.stderr.write(`${text}\n`)
  return exitCode
}
