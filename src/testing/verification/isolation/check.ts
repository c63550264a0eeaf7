/**
 * Checks the isolation of a recorded history. It finds sets of transactions whose observations no order of events can explain
 * (Elle: Kingsbury and Alvaro, VLDB 2020).
 *
 * There are no false positives, provided that the assumptions for registers hold. The time is linear, apart from a bounded
 * search for shorter cycles. Levels that are undecided when the budget runs out are `unknown`.
 *
 * `ok` means that no anomaly can be inferred from the observations, not that none occurred. Neither model has predicate reads,
 * so phantoms (G2) are not detected.
 */
import { type Budget, createBudget, exhaustedLimit } from './budget.ts'
import { classifyCycles } from './classify-cycles.ts'
import { type Anomaly, createFindings, type Findings } from './findings.ts'
import { nameText } from './formatting.ts'
import { createGraphBuilder, type GraphBuilder, processOrder, realtimeOrder } from './graph.ts'
import {
  type AnomalyName,
  type CycleName,
  type IsolationLevel,
  isolationLevels,
  levelsFrom,
} from './levels.ts'
import { findListAnomalies } from './list-append/list-anomalies.ts'
import { explainLists, linkLists } from './list-append/list-append.ts'
import { buildListIndex } from './list-append/list-index.ts'
import { findListTransactionAnomalies } from './list-append/list-transactions.ts'
import { linkProcessOrder, linkRealtimeOrder } from './real-time-order.ts'
import { findRegisterAnomalies } from './rw-register/register-anomalies.ts'
import { buildRegisterIndex, type RegisterAssumptions } from './rw-register/register-index.ts'
import { orderVersions } from './rw-register/register-versions.ts'
import { explainRegisters, linkRegisters } from './rw-register/rw-register.ts'
import type { ListTransaction, RegisterTransaction, Transaction } from './transaction.ts'
import { type IsolationModel, validateHistory } from './validate.ts'

export interface IsolationOptions {
  /** The kind of operations in the history. */
  readonly model: IsolationModel
  /** The level that `verdict` is about. Default `strict-serializable`. */
  readonly level?: IsolationLevel | undefined
  /** Checks real time. Turn it off if the recorded times do not come from one clock. Default true. */
  readonly realtime?: boolean | undefined
  /** Checks the order within each process. Default true. */
  readonly process?: boolean | undefined
  /** Default 1_000_000_000, some tens of seconds. The verdict is `unknown` when they are spent. */
  readonly stepsMax?: number | undefined
  /** With `nowMs`: the verdict is `unknown` after this long. */
  readonly timeoutMs?: number | undefined
  /** The clock for `timeoutMs`. */
  readonly nowMs?: (() => number) | undefined
  /** How many examples of each anomaly are reported, from 1. Default 8. */
  readonly anomaliesMax?: number | undefined
  /** Only for registers. */
  readonly assumptions?: RegisterAssumptions | undefined
}

export type IsolationVerdict = 'ok' | 'violation' | 'unknown'

/**
 * Why a verdict is `unknown`:
 * - `bad-input`: the input is not a history of this model.
 * - `ambiguous`: a value was written twice, so a read does not identify its writer.
 * - `empty`: no transaction depends on another, so nothing was tested.
 * - `steps`, `time`: the budget ran out.
 */
export interface IsolationProblem {
  readonly code: 'bad-input' | 'ambiguous' | 'empty' | 'steps' | 'time'
  readonly words: string
}

export interface IsolationReport {
  readonly model: IsolationModel
  readonly level: IsolationLevel
  /** The verdict for `level`. */
  readonly verdict: IsolationVerdict
  readonly levels: Readonly<Record<IsolationLevel, IsolationVerdict>>
  /** The worst first. */
  readonly anomalies: readonly Anomaly[]
  /** How often each anomaly was found, including unreported ones. For cycles, this is the number of distinct ones examined. */
  readonly counts: Readonly<Partial<Record<AnomalyName, number>>>
  readonly transactions: number
  /** Dependencies inferred. */
  readonly edges: number
  /** Why something is `unknown`. */
  readonly problem?: IsolationProblem
}

/** Steps to look for the worst and shortest cycle of one class: well under a second. */
const effortMax = 4_000_000

interface Analysis {
  readonly problem?: IsolationProblem
  readonly edges: number
}

/**
 * Checks which isolation levels a history of transactions violates. `ok` means that no anomaly can be inferred from it. A
 * malformed history gives `unknown` and never throws.
 */
export function checkIsolation(
  history: readonly Transaction[],
  options: IsolationOptions,
): IsolationReport {
  const { model, level = 'strict-serializable', stepsMax = 1_000_000_000 } = options
  const { nowMs, timeoutMs } = options
  const budget = createBudget({ stepsMax, nowMs, timeoutMs })
  const findings = createFindings(options.anomaliesMax ?? 8)
  let analysis: Analysis
  try {
    analysis = analyze(history, options, findings, budget)
  } catch (error) {
    const code = exhaustedLimit(error)
    if (code === undefined) throw error
    analysis = { edges: 0, problem: { code, words: `the ${code} allowed were spent` } }
  }
  const undecided = new Set(
    analysis.problem === undefined ? uncheckedLevels(options) : isolationLevels,
  )
  function verdictOf(each: IsolationLevel): IsolationVerdict {
    if (findings.isViolated(each)) return 'violation'
    return undecided.has(each) ? 'unknown' : 'ok'
  }
  const levels = Object.fromEntries(isolationLevels.map((each) => [each, verdictOf(each)]))
  return {
    model,
    level,
    verdict: verdictOf(level),
    levels: levels as Record<IsolationLevel, IsolationVerdict>,
    anomalies: findings.anomalies(),
    counts: findings.counts(),
    transactions: Array.isArray(history) ? history.length : 0,
    ...analysis,
  }
}

/** Returns the levels that depend on an order which the options exclude. */
function uncheckedLevels({ realtime, process }: IsolationOptions): readonly IsolationLevel[] {
  if (process === false) return levelsFrom(['strong-session-snapshot-isolation'])
  return realtime === false ? levelsFrom(['strong-snapshot-isolation']) : []
}

function analyze(
  history: readonly Transaction[],
  options: IsolationOptions,
  findings: Findings,
  budget: Budget,
): Analysis {
  const badInput = (words: string): Analysis => ({
    edges: 0,
    problem: { code: 'bad-input', words },
  })
  if (options.model !== 'list-append' && options.model !== 'rw-register') {
    return badInput(`there is no model ${String(options.model)}`)
  }
  if (!isolationLevels.includes(options.level ?? 'serializable')) {
    return badInput(`there is no level ${String(options.level)}`)
  }
  const problem = validateHistory(history, options.model, budget)
  if (problem !== undefined) return badInput(problem)
  const builder = createGraphBuilder(history.length, budget)
  const orders: number[] = []
  if (options.process !== false) {
    const overlap = linkProcessOrder(history, builder)
    if (overlap !== undefined) return badInput(overlap)
    orders.push(processOrder)
  }
  if (options.realtime !== false) {
    linkRealtimeOrder(history, builder)
    orders.push(realtimeOrder)
  }
  const inference = infer(history, options, builder, findings, budget)
  const { explain, weakest, ambiguous } = inference
  if (explain !== undefined) {
    const settings = { orders, explain: withOrders(history, explain), weakest, effortMax }
    classifyCycles(builder.graph(), settings, findings, budget)
  }
  const edges = builder.edges
  if (ambiguous !== undefined) return { edges, problem: { code: 'ambiguous', words: ambiguous } }
  if (edges > 0) return { edges }
  return { edges, problem: { code: 'empty', words: 'no transaction depends on another' } }
}

type Explain = (source: number, target: number, kind: number) => string | undefined

interface Inference {
  /** Absent: nothing can be inferred. */
  readonly explain?: Explain
  readonly weakest: (name: CycleName) => readonly IsolationLevel[] | undefined
  readonly ambiguous: string | undefined
}

function infer(
  history: readonly Transaction[],
  { model, assumptions = {} }: IsolationOptions,
  builder: GraphBuilder,
  findings: Findings,
  budget: Budget,
): Inference {
  if (model === 'list-append') {
    const lists = history as readonly ListTransaction[]
    const index = buildListIndex(lists, budget)
    const weakest = (): undefined => undefined
    if (index.ambiguous !== undefined) return { weakest, ambiguous: index.ambiguous }
    findListAnomalies(index, lists, findings, budget)
    findListTransactionAnomalies(index, lists, findings, budget)
    linkLists(index, lists, builder, budget)
    const explain: Explain = (source, target, kind) =>
      explainLists(index, lists, source, target, kind)
    return { explain, weakest, ambiguous: undefined }
  }
  const registers = history as readonly RegisterTransaction[]
  const index = buildRegisterIndex(registers, assumptions, budget)
  // An order inferred from "writes follow reads" proves nothing against read uncommitted.
  const committed: readonly IsolationLevel[] | undefined =
    assumptions.linearizableKeys === true ? undefined : ['read-committed']
  findRegisterAnomalies(index, registers, findings, budget)
  orderVersions(index, registers, findings, committed, budget)
  linkRegisters(index, builder)
  return {
    explain: (source, target, kind) => explainRegisters(index, registers, source, target, kind),
    weakest: (name) => (name === 'G0' ? committed : undefined),
    ambiguous: assumptions.uniqueWrites === false ? undefined : index.repeated,
  }
}

function withOrders(history: readonly Transaction[], explain: Explain): Explain {
  return (source, target, kind) => {
    const first = nameText(source)
    const second = nameText(target)
    if (kind === processOrder) {
      return `process ${history[source]?.process} did ${first} before ${second}`
    }
    if (kind === realtimeOrder) return `${first} had returned before ${second} was called`
    return explain(source, target, kind)
  }
}
