/** Checks a trial by what the function, its steps and `find` have seen. It knows nothing of the journal or of how calls are matched. */
import { type Made, noMessage } from './interpreter.ts'
import type { Program } from './programs.ts'
import type { Switch, Trial, Work } from './trial.ts'

const isWork = ({ kind }: Made): boolean => kind === 'step' || kind === 'child'

/** A replay that only tries a message on a wait, which the run itself has then aborted. */
const isDryRun = (trial: Trial, calls: readonly Made[]): boolean =>
  calls !== trial.executions[0]?.calls &&
  calls.some(
    (made) =>
      !isWork(made) &&
      made.result !== undefined &&
      trial.stored.some(({ label, status }) => label === made.label && status === 'cancelled'),
  )

/** The calls of the old code that the run must not forget. A step that a kill interrupts in its first second is none of them. */
function storedCalls(trial: Trial, at: Switch): Made[] {
  const calls = trial.executions.flatMap(({ phase, calls }) =>
    phase === 'old' && !isDryRun(trial, calls) ? calls : [],
  )
  const started = trial.work.filter(({ phase, type }) => phase === 'old' && type === 'start')
  const stored = calls.flatMap((made) => {
    if (made.kind === 'value' || made.kind === 'sleep' || made.result === noMessage) return []
    if (made.result !== undefined) return [made]
    const shown = trial.stored.find(({ label }) => label === made.label)
    if (typeof shown?.result === 'string') return [{ ...made, result: shown.result }]
    const isDrained = at.how === 'stop' && started.some(({ id }) => id === made.id)
    return isWork(made) && (shown !== undefined || isDrained) ? [made] : []
  })
  const usedValues = [...stored, ...started.flatMap(({ made }) => made ?? [])]
    .flatMap(({ after }) => after)
    .filter(({ kind }) => kind === 'value')
  return [...stored, ...new Set(usedValues)]
}

const isValue = ({ kind }: Made): boolean => kind === 'value'

/** The kinds and names of a call and of those before it, without those that a deploy may remove. */
function positionOf(made: Made, withValues: boolean): string {
  const counts = (one: Made) =>
    isValue(one) ? withValues && one.label.startsWith('value  #') : one.result !== noMessage
  return [...made.after.filter(counts), made].map(({ label }) => label.split(' #')[0]).join()
}

/**
 * The edit has put a call in the place of another of the same kind and name, and the new code makes all the stored calls at their
 * old positions. No history can tell that from an edit that is allowed.
 */
export function isUndecidable(trial: Trial, at: Switch): boolean {
  const calls = trial.executions.findLast(({ phase }) => phase === 'new')?.calls ?? []
  const stored = storedCalls(trial, at).filter(({ kind }) => kind !== 'race')
  const required = stored.filter((made) => !isValue(made))
  const waits = trial.executions[0]?.calls.filter(
    ({ kind, label, result }) =>
      kind !== 'step' &&
      result === undefined &&
      trial.stored.some((one) => one.label === label && one.status === 'waiting'),
  )
  const hidesEdit = (candidates: Made[], withValues: boolean): boolean => {
    const inPlaceOf = (old: Made) =>
      calls.find((made) => positionOf(made, withValues) === positionOf(old, withValues))
    const isReplaced = (old: Made) => (inPlaceOf(old)?.id ?? old.id) !== old.id
    return candidates.some(isReplaced) && [...required, ...(waits ?? [])].every(inPlaceOf)
  }
  if (trial.parked !== undefined) return false
  return hidesEdit(required, false) || hidesEdit(stored.filter(isValue), true)
}

export function* violationsOf(program: Program, at: Switch, trial: Trial): Generator<string> {
  const stored = storedCalls(trial, at)
  const isSafeEdit = program.edit === 'none' || program.isGuarded
  const isNew = ({ type, id, made }: Work) =>
    type !== 'finish' && (made !== undefined || !stored.some((one) => one.id === id))
  const laterWork = trial.work.filter((work) => work.phase !== 'old' && isNew(work))

  if (trial.parked !== undefined) {
    if (isSafeEdit) yield `parked without need: ${trial.parked.reason}`
    if (trial.parked.cause !== 'code') yield `parked with another cause: ${trial.parked.cause}`
    for (const { phase, type, id } of laterWork)
      if (phase === 'new') yield `worked before it parked: ${type} of ${id}`
    for (const { label } of trial.storedWhenParked?.slice(trial.stored.length) ?? [])
      yield `stored a call before it parked: ${label}`
  }
  if (!['completed', 'failed', 'cancelled'].includes(trial.status ?? '')) {
    yield `did not end: ${trial.status}`
    return
  }
  if (trial.isCancelled) {
    if (trial.status === 'completed') yield 'completed after a cancel'
    for (const { type, id } of laterWork)
      if (type === 'start') yield `started after a cancel: ${id}`
  }
  yield* repeats(trial, at, stored)
  yield* compensations(trial, stored, isSafeEdit)
  if (!trial.isCancelled) yield* results(trial, stored)
  if (program.isGuarded) yield* guard(trial, at)
}

/** Only a step that a kill has interrupted runs again. */
function* repeats(trial: Trial, at: Switch, stored: Made[]): Generator<string> {
  const starts = trial.work.filter(({ type }) => type === 'start')
  for (const [id, [first, ...others]] of groupsOf(starts)) {
    const hasResult = stored.some((made) => made.id === id && made.result !== undefined)
    const isInterrupted = at.how === 'kill' && first?.made && first.phase === 'old' && !hasResult
    if (others.length > (isInterrupted ? 1 : 0)) yield `ran twice: ${id}`
  }
}

function* compensations(trial: Trial, stored: Made[], isSafeEdit: boolean): Generator<string> {
  const undone = trial.work.filter(({ type }) => type === 'undo')
  for (const { id, made, result = id } of undone) {
    if (trial.status === 'completed' && !made?.isAborted)
      yield `compensated although it completed: ${id}`
    if (result !== id) yield `compensated with the result of another call: ${id} got ${result}`
  }
  if (trial.status === 'completed') return
  const owed = stored.filter(({ kind, result }) => kind === 'step' || result !== undefined)
  for (const { made, phase } of trial.work)
    if (made && (isSafeEdit || phase !== 'old' || trial.parked)) owed.push(made)
  for (const [id, [made]] of groupsOf(owed))
    if (made?.compensates && !undone.some((one) => one.id === id)) yield `not compensated: ${id}`
}

/** The execution that ended the run must be one that its code could have had without a deploy. */
function* results(trial: Trial, stored: Made[]): Generator<string> {
  const calls = trial.executions.at(-1)?.calls ?? []
  const indexOf = (type: Work['type'], { id }: Made) =>
    trial.work.findLastIndex((one) => one.type === type && one.id === id)
  // A run that was compensating needs no more of its function than what it has to undo.
  const isReplayed = trial.statusAtSwitch !== 'compensating'
  for (const old of isReplayed ? stored : []) {
    const made = calls.find(({ id }) => id === old.id)
    if (made === undefined && old.kind !== 'value' && old.kind !== 'race')
      yield `bypassed: ${old.id}`
    // A value that the edit has moved behind another call is a new value.
    const isAdded = (one: Made) => !isValue(one) && !old.after.some(({ id }) => id === one.id)
    const hasMoved = isValue(old) && made?.after.some(isAdded)
    if (old.result && made?.result && made.result !== old.result && !hasMoved)
      yield `result changed: ${old.id} had ${old.result}, and got ${made.result}`
  }
  for (const made of isReplayed ? calls : []) {
    const { id, result } = made
    if (result === undefined) continue
    const owner = isWork(made) ? result : stored.find((old) => old.result === result)?.id
    if (owner !== undefined && owner !== id)
      yield `result at another call: ${id} got that of ${owner}`
    for (const earlier of isWork(made) ? made.after.filter(isWork) : [])
      if (indexOf('finish', earlier) > indexOf('start', made))
        yield `out of order: ${id} started before ${earlier.id} finished`
  }
}

function* guard(trial: Trial, at: Switch): Generator<string> {
  const hasPassed = trial.executions.some(({ phase, edit }) => phase === 'old' && edit)
  for (const { phase, edit } of trial.executions) {
    if (phase !== 'new' || edit === undefined || edit.isPatched !== hasPassed) continue
    // After a kill, nobody knows whether the function has seen the last stored result.
    const isStored = ({ kind, label }: Made) =>
      kind === 'value' || trial.stored.some((one) => one.label === label)
    if (at.how === 'kill' && !hasPassed && edit.after.every(isStored)) continue
    yield `patched is wrong: ${edit.isPatched} for a run that had ${hasPassed ? '' : 'not '}passed it`
  }
}

function groupsOf<Item extends { id: string }>(items: readonly Item[]): Map<string, Item[]> {
  const groups = new Map<string, Item[]>()
  for (const item of items) groups.set(item.id, [...(groups.get(item.id) ?? []), item])
  return groups
}
