/**
 * Buttons for actions on stored work. A press goes through four steps, and the operator can stop at each of the first three:
 *
 * 1. `withCount` counts the matches of a filter, and bounds the action to them.
 * 2. `confirmAction` asks for confirmation, and for the fields that the action needs.
 * 3. `run` sends one request for each batch.
 * 4. `reportResult` or `reportFailure` says what has changed.
 */

import type { JSX } from 'preact'
import { useRef, useState } from 'preact/hooks'
import { addResults, describeReason, noResult } from '../../work/results.ts'
import type {
  WorkAction,
  WorkActResult,
  WorkEntry,
  WorkKind,
  WorkTarget,
} from '../../work/types.ts'
import { mayAct } from '../data/view.ts'
import { notify, showDialog } from '../parts/dialog.tsx'
import { formatCount, pluralize } from '../parts/quantity.tsx'
import { countMatches } from '../search/count-matches.ts'
import { conditionTexts } from '../search/filter-parameters.ts'
import { counting, form, progress } from './action-dialogs.tsx'
import { actionLabels, kinds } from './kinds.ts'
import { statusText } from './parts.tsx'
import { request, revision } from './requests.ts'

interface Subject {
  readonly kind: WorkKind
  readonly name: string
  readonly target: WorkTarget
  /** Names the target in the dialog, such as `job 42`. For a filter it is derived from the count. */
  readonly what?: string
  /** Additional text for the dialog. */
  readonly note?: string
  /** The step that the operator sees, for `skip`. */
  readonly step?: string | undefined
  /** Suggestions for `signal`. */
  readonly signals?: readonly string[] | undefined
  /** The input as JSON, to edit for `run-again`. */
  readonly input?: string | undefined
}

/** The action skips an entry that has changed since it was shown. A process of 0.6 gives no revisions. */
export const toTarget = (entries: readonly WorkEntry[]): WorkTarget => ({
  ids: entries.map(({ id }) => id),
  revisions: entries.map(({ revision, status }) => revision ?? status),
})

export function Actions(
  props: Subject & {
    readonly actions: readonly WorkAction[]
    done?(action: WorkAction, result: WorkActResult): void
  },
): JSX.Element | null {
  const [isBusy, setBusy] = useState(false)
  // A disabled button would lose the focus that the dialog gives back.
  const isPressed = useRef(false)
  if (!mayAct()) return null
  async function press(action: WorkAction): Promise<void> {
    if (isPressed.current) return
    isPressed.current = true
    const subject = await withCount(props, action)
    const fields = subject && (await confirmAction(subject, action))
    isPressed.current = false
    if (subject === undefined || fields === undefined) return
    setBusy(true)
    const result = await run({ ...subject, target: { ...subject.target, ...fields } }, action)
    setBusy(false)
    revision.value += 1
    if (result !== undefined) props.done?.(action, result)
  }
  const buttons = props.actions.map((action) => {
    const { verb, verbForAll = verb.replace(/^\w+/, '$& all'), isHard } = actionLabels[action]
    const isPrimary = isImmediate(props.target, action)
    const safeClass = isPrimary ? 'go' : ''
    return (
      <button
        type="button"
        key={action}
        class={isHard ? 'danger' : safeClass}
        disabled={isBusy}
        onClick={() => void press(action)}
      >
        {props.target.filter ? verbForAll : verb}
        {!isPrimary && ' …'}
      </button>
    )
  })
  return <>{buttons}</>
}

/** Whether the action needs no confirmation. One on several entries always does. */
const isImmediate = ({ ids = [], filter }: WorkTarget, action: WorkAction): boolean =>
  actionLabels[action].isImmediate === true && filter === undefined && ids.length <= 1

/** @returns the subject with its count in words, or `undefined` if there is nothing to ask. */
async function withCount(subject: Subject, action: WorkAction): Promise<Subject | undefined> {
  const { kind, name } = subject
  const { filter } = subject.target
  if (filter === undefined) return subject
  const { one, many } = kinds[kind]
  const status = statusText(filter.status)
  const describe = (count: number): string =>
    pluralize(count, `${status} ${one}`, `${status} ${many}`)
  let isShown = false
  const matches = await countMatches({ kind, name }, filter, (count) => {
    // The operator has closed the dialog.
    if (isShown && counting.value === undefined) return false
    isShown = true
    counting.value = `${describe(count)} so far.`
    return true
  }).catch(({ message }) => {
    const say = `${message}\n\nNothing was changed.`
    void showDialog({ title: `${actionLabels[action].verb} failed`, say })
  })
  counting.value = undefined
  if (matches === undefined) return undefined
  const { count, isExact, unsearched, target } = matches
  if (count === 0) {
    notify(isExact ? 'Nothing matches the filter now.' : 'Stopped before anything matched.')
    return undefined
  }
  const conditions = conditionTexts(filter).join(', ')
  const notes = [
    conditions !== '' && `Filter: ${conditions}.`,
    !isExact && 'Counting was stopped, so more may match. They are included.',
    unsearched > 0 && `Left out: ${pluralize(unsearched, 'input')} that could not be searched.`,
    (kind !== 'schedule' || target.digests) &&
      'Those that change or get this status later are left out.',
  ]
  const what = `${isExact ? '' : 'at least '}${describe(count)} of ${name}`
  return { ...subject, target, what, note: notes.filter(Boolean).join(' ') }
}

/** @returns what the operator has entered, or `undefined` if they declined. */
async function confirmAction(
  subject: Subject,
  action: WorkAction,
): Promise<WorkTarget | undefined> {
  const { kind, target, what, note = '', signals = [], input = '' } = subject
  if (isImmediate(target, action)) return {}
  const { verb, effect, isHard = false } = actionLabels[action]
  const step = action === 'skip' ? subject.step : undefined
  const title = step === undefined ? `${verb} ${what}?` : `${verb} ${step} of ${what}?`
  const say = `${kinds[kind].effects?.[action] ?? effect}\n\n${note}`.trim()
  const isEdited = action === 'run-again' && input !== ''
  if (isEdited || action === 'signal' || action === 'force' || action === 'roll-back') {
    return new Promise((resolve) => {
      form.value = { title, say, action, signals, input: isEdited ? input : '', resolve }
    })
  }
  // For an irreversible action on a filter, the operator must type the action's name.
  const word = isHard && target.filter !== undefined ? { word: action } : {}
  const label = action === 'cancel' ? 'Yes, cancel' : verb
  const isConfirmed = await showDialog({ title, say, verb: label, hard: isHard, ...word })
  return isConfirmed ? { step } : undefined
}

/** @returns `undefined` after a failure. */
async function run(subject: Subject, action: WorkAction): Promise<WorkActResult | undefined> {
  const { kind, name, target } = subject
  let total = noResult
  let next: string | undefined
  if (target.filter !== undefined) progress.value = describeCounts(subject, action, total)
  do {
    const countMax = target.countMax && target.countMax - total.applied - total.skipped
    const body = { kind, name, action, ...target, countMax, after: next }
    const result = await request<WorkActResult>('act', {}, body).catch(
      (failure): WorkActResult => ({ ...noResult, failure }),
    )
    total = addResults(total, result)
    next = result.next
    if (progress.value !== undefined) progress.value = describeCounts(subject, action, total)
  } while (next !== undefined && progress.value !== undefined)
  progress.value = undefined
  if (total.failure !== undefined) {
    reportFailure(subject, action, total)
    return undefined
  }
  reportResult(subject, action, total, next !== undefined)
  return total
}

function reportFailure(subject: Subject, action: WorkAction, total: WorkActResult): void {
  const { applied, failure } = total
  const effects: string[] = []
  if (applied > 0) effects.push(describeCounts(subject, action, total))
  if (failure?.outcome === 'unknown') effects.push('The last request may have taken effect.')
  void showDialog({
    title: `${actionLabels[action].verb} failed`,
    say: `${failure?.message}\n\n${effects.join(' ') || 'Nothing was changed.'}`,
  })
}

function reportResult(
  subject: Subject,
  action: WorkAction,
  total: WorkActResult,
  wasStopped: boolean,
): void {
  const { applied, skipped, followers = 0, reasons = [] } = total
  const confirmed = subject.target.countMax ?? 0
  // What was confirmed but no longer matches the filter is never listed, so the server cannot count it.
  const lost = wasStopped ? 0 : Math.max(0, confirmed - applied - skipped - followers)
  const sentences = [
    wasStopped && 'Stopped.',
    describeCounts(subject, action, total),
    ...reasons.map(describeReason),
    lost > 0 && `Skipped ${formatCount(lost)} that changed after the count.`,
  ].filter(Boolean)
  if (skipped + lost === 0) {
    notify(sentences.join(' '))
    return
  }
  // A toast would vanish before its reasons are read.
  void showDialog({
    title: `${actionLabels[action].verb}: ${formatCount(skipped + lost)} skipped`,
    say: sentences.join('\n\n'),
  })
}

function describeCounts(subject: Subject, action: WorkAction, result: WorkActResult): string {
  const { kind, target, what } = subject
  const { one, many } = kinds[kind]
  const { verb, done } = actionLabels[action]
  const { applied, requested = 0, followers = 0 } = result
  const isMany = target.filter !== undefined || (target.ids?.length ?? 0) > 1
  const describe = (count: number) => (isMany ? pluralize(count, one, many) : what)
  const sentences = [
    applied === 0 && 'Nothing was changed.',
    applied > requested && `${done} ${describe(applied - requested)}.`,
    requested > 0 && `${verb} is requested for ${describe(requested)}.`,
    followers > 0 &&
      `${pluralize(followers, 'other message')} of the same key went back to the queue too.`,
  ]
  return sentences.filter(Boolean).join(' ')
}
