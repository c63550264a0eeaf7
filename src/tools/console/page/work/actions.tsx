/**
 * Buttons for actions on stored work. They count the matches of a filter, ask for confirmation, apply the action in batches
 * and report the result.
 */

import { type Signal, signal } from '@preact/signals'
import type { JSX } from 'preact'
import { useRef, useState } from 'preact/hooks'
import { parseExactJson } from '../../work/forms/exact-json.ts'
import { addResults, describeReason, noResult } from '../../work/results.ts'
import type {
  WorkAction,
  WorkActResult,
  WorkEntry,
  WorkKind,
  WorkTarget,
} from '../../work/types.ts'
import { mayAct } from '../data/view.ts'
import { Modal, notify, showDialog } from '../parts/dialog.tsx'
import { formatCount, pluralize } from '../parts/quantity.tsx'
import { countMatches } from '../search/count-matches.ts'
import { conditionTexts } from '../search/filter-parameters.ts'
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

interface Form {
  readonly title: string
  readonly say: string
  readonly action: WorkAction
  readonly signals: readonly string[]
  readonly input: string
  resolve(fields: WorkTarget | undefined): void
}

const form: Signal<Form | undefined> = signal(undefined)
/** The progress of an action on a filter. Clearing it stops the action. */
const progress: Signal<string | undefined> = signal(undefined)
/** The progress of counting. Clearing it stops the count. */
const counting: Signal<string | undefined> = signal(undefined)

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
    return (
      <button
        type="button"
        key={action}
        class={isHard ? 'danger' : isPrimary ? 'go' : ''}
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
  const word = isHard && target.filter !== undefined ? { word: action } : {}
  const label = action === 'cancel' ? 'Yes, cancel' : verb
  return (await showDialog({ title, say, verb: label, hard: isHard, ...word }))
    ? { step }
    : undefined
}

/** @returns `undefined` after a failure. */
async function run(subject: Subject, action: WorkAction): Promise<WorkActResult | undefined> {
  const { kind, name, target } = subject
  const { verb } = actionLabels[action]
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
  const { applied, skipped, followers = 0, failure } = total
  if (failure !== undefined) {
    const isUnknown = failure.outcome === 'unknown'
    const before = applied > 0 ? describeCounts(subject, action, total) : ''
    const after = isUnknown
      ? 'The last request may have taken effect.'
      : before
        ? ''
        : 'Nothing was changed.'
    void showDialog({
      title: `${verb} failed`,
      say: `${failure.message}\n\n${`${before} ${after}`.trim()}`,
    })
    return undefined
  }
  // What was confirmed but no longer matches the filter is never listed, so the server cannot count it.
  const lost =
    next === undefined ? Math.max(0, (target.countMax ?? 0) - applied - skipped - followers) : 0
  const sentences = [
    next !== undefined && 'Stopped.',
    describeCounts(subject, action, total),
    ...(total.reasons ?? []).map(describeReason),
    lost > 0 && `Skipped ${formatCount(lost)} that changed after the count.`,
  ].filter(Boolean)
  // A toast would vanish before its reasons are read.
  if (skipped + lost === 0) notify(sentences.join(' '))
  else
    void showDialog({
      title: `${verb}: ${formatCount(skipped + lost)} skipped`,
      say: sentences.join('\n\n'),
    })
  return total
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

export function ActionDialogs(): JSX.Element | null {
  const stop = (): void => {
    progress.value = undefined
  }
  if (form.value !== undefined) return <Fields request={form.value} />
  if (counting.value !== undefined) return <Counting text={counting.value} />
  if (progress.value === undefined) return null
  return (
    <Modal label="Progress" closed={stop}>
      <h2>Working …</h2>
      <p role="status">{progress.value}</p>
      <div class="row">
        <button type="button" data-first onClick={stop}>
          Stop after this batch
        </button>
      </div>
    </Modal>
  )
}

function Counting({ text }: { readonly text: string }): JSX.Element {
  const stop = (): void => {
    counting.value = undefined
  }
  return (
    <Modal label="Counting" closed={stop}>
      <h2>Counting …</h2>
      <p role="status">{text}</p>
      <div class="row">
        <button type="button" data-first onClick={stop}>
          Stop counting
        </button>
      </div>
    </Modal>
  )
}

function Fields({ request }: { readonly request: Form }): JSX.Element {
  const { title, say, action, signals, input, resolve } = request
  const isSignal = action === 'signal'
  const isCopy = action === 'run-again'
  const [text, setText] = useState(isSignal ? (signals[0] ?? '') : '')
  const [json, setJson] = useState(input)
  const parsed = parse(json)
  const close = (fields?: WorkTarget): void => {
    form.value = undefined
    resolve(fields)
  }
  function submit(event: SubmitEvent): void {
    event.preventDefault()
    if (typeof parsed === 'string') return
    if (isCopy) close(json === input ? {} : { input: parsed.payload })
    else close(isSignal ? { signal: { name: text.trim(), ...parsed } } : { reason: text.trim() })
  }
  const isFilled = (isCopy ? json : text).trim() !== '' && typeof parsed !== 'string'
  return (
    <Modal label={title} closed={() => close()}>
      <form onSubmit={submit}>
        <h2>{title}</h2>
        <p>{say}</p>
        {!isCopy && (
          <label>
            {isSignal ? 'Signal name' : 'Reason'}
            <input
              data-first
              list={isSignal ? 'signals' : undefined}
              maxLength={isSignal ? 150 : 500}
              value={text}
              onInput={({ currentTarget }) => setText(currentTarget.value)}
            />
          </label>
        )}
        <datalist id="signals">
          {signals.map((name) => (
            <option key={name} value={name} />
          ))}
        </datalist>
        {(isSignal || isCopy) && (
          <label>
            {isCopy ? 'Input' : 'Payload'}{' '}
            {typeof parsed === 'string' ? <b class="bad">{parsed}</b> : <small>as JSON</small>}
            <textarea
              class="json"
              rows={isCopy ? 12 : 5}
              value={json}
              onInput={({ currentTarget }) => setJson(currentTarget.value)}
            />
          </label>
        )}
        <div class="row">
          <button type="button" onClick={() => close()}>
            Leave it
          </button>
          <button
            type="submit"
            class={actionLabels[action].isHard ? 'danger' : 'go'}
            disabled={!isFilled}
          >
            {isSignal ? 'Send signal' : actionLabels[action].verb}
          </button>
        </div>
      </form>
    </Modal>
  )
}

/** @returns the payload, or an error message. */
function parse(text: string): { readonly payload?: unknown } | string {
  try {
    return text.trim() === '' ? {} : { payload: parseExactJson(text) }
  } catch (error) {
    return error instanceof RangeError ? error.message : 'is not valid JSON'
  }
}
