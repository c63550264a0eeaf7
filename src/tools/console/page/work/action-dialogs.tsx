/**
 * The dialogs of an action on stored work: the count of a filter's matches, a form for what the action needs, and the
 * progress. `actions.tsx` opens a dialog by setting its signal, and the page renders `ActionDialogs` once.
 */

import { type Signal, signal } from '@preact/signals'
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { parseExactJson } from '../../work/forms/exact-json.ts'
import type { WorkAction, WorkTarget } from '../../work/types.ts'
import { Modal } from '../parts/dialog.tsx'
import { actionLabels } from './kinds.ts'

interface Form {
  readonly title: string
  readonly say: string
  readonly action: WorkAction
  /** Suggestions for `signal`. */
  readonly signals: readonly string[]
  /** The JSON to edit for `run-again`. */
  readonly input: string
  /** Gets `undefined` if the operator has declined. */
  resolve(fields: WorkTarget | undefined): void
}

export const form: Signal<Form | undefined> = signal(undefined)
/** The progress of an action on a filter. Clearing it stops the action after the current batch. */
export const progress: Signal<string | undefined> = signal(undefined)
/** The progress of counting. Clearing it stops the count. */
export const counting: Signal<string | undefined> = signal(undefined)

export function ActionDialogs(): JSX.Element | null {
  if (form.value !== undefined) return <Fields {...form.value} />
  if (counting.value !== undefined)
    return (
      <Progress
        key="count"
        text={counting}
        label="Counting"
        title="Counting"
        stop="Stop counting"
      />
    )
  if (progress.value !== undefined)
    return (
      <Progress
        key="act"
        text={progress}
        label="Progress"
        title="Working"
        stop="Stop after this batch"
      />
    )
  return null
}

function Progress(props: {
  readonly text: Signal<string | undefined>
  readonly label: string
  readonly title: string
  readonly stop: string
}): JSX.Element {
  const close = (): void => {
    props.text.value = undefined
  }
  return (
    <Modal label={props.label} closed={close}>
      <h2>{props.title} …</h2>
      <p role="status">{props.text.value}</p>
      <div class="row">
        <button type="button" data-first onClick={close}>
          {props.stop}
        </button>
      </div>
    </Modal>
  )
}

/** A signal has a name and a payload, `run-again` has only an input, and the other actions have only a reason. */
function Fields({ title, say, action, signals, input, resolve }: Form): JSX.Element {
  const isSignal = action === 'signal'
  const isCopy = action === 'run-again'
  const [text, setText] = useState(isSignal ? (signals[0] ?? '') : '')
  const [json, setJson] = useState(input)
  const { problem, ...parsed } = parse(json)
  const required = isCopy ? json : text
  const isFilled = required.trim() !== '' && problem === undefined

  function close(fields?: WorkTarget): void {
    form.value = undefined
    resolve(fields)
  }

  function toFields(): WorkTarget {
    if (isSignal) return { signal: { name: text.trim(), ...parsed } }
    if (!isCopy) return { reason: text.trim() }
    // An unedited input is not sent, so the copy gets the stored value and not its JSON form.
    return json === input ? {} : { input: parsed.payload }
  }

  function submit(event: SubmitEvent): void {
    event.preventDefault()
    if (problem === undefined) close(toFields())
  }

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
            {problem === undefined ? <small>as JSON</small> : <b class="bad">{problem}</b>}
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

function parse(text: string): { readonly payload?: unknown; readonly problem?: string } {
  if (text.trim() === '') return {}
  try {
    return { payload: parseExactJson(text) }
  } catch (error) {
    return { problem: error instanceof RangeError ? error.message : 'is not valid JSON' }
  }
}
