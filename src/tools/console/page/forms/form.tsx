/**
 * What all forms share: the dialog, fields with their hints and errors, and one submission at a time.
 */
import { type Signal, signal } from '@preact/signals'
import type { ComponentChildren, JSX } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { FormFields, FormRequest, FormState, SubmitResult } from '../../work/forms/types.ts'
import { Failure } from '../work/parts.tsx'
import { request, revision } from '../work/requests.ts'
import { type Errors, partialTime, type Texts } from './texts.ts'

export const openForm: Signal<JSX.Element | undefined> = signal(undefined)

function close(): void {
  openForm.value = undefined
}

/** The server's messages are written to follow a colon. */
export const toSentence = (message: string): string =>
  message
    .replace(/^[a-z]+\b/, (word) => word.charAt(0).toUpperCase() + word.slice(1))
    .replace(/[^.]$/, '$&.')

/** Loads a form's state from the server. It is `undefined` while loading, or without a request. */
export function useFormState(
  formRequest: FormRequest | undefined,
  afterMs = 0,
): FormState | undefined {
  const key = JSON.stringify(formRequest)
  const [loaded, setLoaded] = useState<{ readonly key: string; readonly state: FormState }>()
  useEffect(() => {
    if (formRequest === undefined) return
    let isCurrent = true
    async function read(): Promise<void> {
      const state = await request<FormState>('form', {}, formRequest).catch(({ message }) => ({
        refusal: { message },
      }))
      if (isCurrent) setLoaded({ key, state })
    }
    const timer = setTimeout(() => void read(), afterMs)
    return () => {
      isCurrent = false
      clearTimeout(timer)
    }
  }, [key])
  return loaded !== undefined && loaded.key === key ? loaded.state : undefined
}

export interface Submission {
  readonly errors: Errors
  readonly isBusy: boolean
  /** Sends nothing if there are errors. */
  submit(fields: FormFields, errors?: Errors): void
  clear(field: string): void
}

export function useSubmission(
  formRequest: FormRequest,
  onSubmitted: (result: SubmitResult) => void,
): Submission {
  const [errors, setErrors] = useState<Errors>({})
  const [isBusy, setBusy] = useState(false)
  // The second click of a double click can come before the next render.
  const isSent = useRef(false)

  function fail(fieldErrors: Errors): void {
    setErrors(fieldErrors)
    setTimeout(() => document.querySelector<HTMLElement>('dialog [aria-invalid=true]')?.focus())
  }

  async function send(fields: FormFields): Promise<void> {
    try {
      const result = await request<SubmitResult>('submit', {}, { ...formRequest, fields })
      const { refusal } = result
      if (refusal !== undefined) return fail({ [refusal.field ?? '']: toSentence(refusal.message) })
      close()
      revision.value += 1
      onSubmitted(result)
    } catch (error) {
      const { message, outcome } = error as Error & { outcome: string }
      const unknownNote = 'It may have been saved. Sending it again does not repeat it.'
      fail({
        '': `${toSentence(message)} ${outcome === 'unknown' ? unknownNote : 'Nothing was saved.'}`,
      })
    }
  }

  return {
    errors,
    isBusy,
    clear: (field) => setErrors((last) => ({ ...last, [field]: undefined })),
    submit(fields, fieldErrors = {}) {
      if (isSent.current) return
      if (Object.keys(fieldErrors).length > 0) return fail(fieldErrors)
      isSent.current = true
      setErrors({})
      setBusy(true)
      void send(fields).finally(() => {
        isSent.current = false
        setBusy(false)
      })
    },
  }
}

/** Unlike `Modal`, it ignores clicks on the backdrop, which would discard the user's input. */
export function FormDialog(props: {
  readonly title: string
  readonly children: ComponentChildren
}): JSX.Element {
  const box = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => {
    const previousFocus = document.activeElement
    box.current?.showModal()
    addEventListener('hashchange', close)
    return () => {
      removeEventListener('hashchange', close)
      if (previousFocus instanceof HTMLElement) setTimeout(() => previousFocus.focus())
    }
  }, [])
  return (
    <dialog ref={box} class="form" aria-label={props.title} onClose={close}>
      <h2>{props.title}</h2>
      {props.children}
    </dialog>
  )
}

export function FormBody(props: {
  readonly verb: string
  readonly error: string | undefined
  readonly isBusy?: boolean
  /** Absent: it cannot be submitted. */
  readonly submit?: (() => void) | undefined
  readonly children?: ComponentChildren
}): JSX.Element {
  const { verb, error, isBusy = false, submit, children } = props
  const form = useRef<HTMLFormElement>(null)
  useLayoutEffect(() => {
    form.current?.querySelector<HTMLElement>('input, textarea, select, button')?.focus()
  }, [])
  function handleSubmit(event: Event): void {
    event.preventDefault()
    submit?.()
  }
  return (
    <form ref={form} noValidate onSubmit={handleSubmit}>
      <div class="fields">{children}</div>
      <div class="end-of-form">
        <Failure error={error} />
        <div class="row">
          <button type="button" onClick={close}>
            Close
          </button>
          <button type="submit" class="go" disabled={submit === undefined} aria-busy={isBusy}>
            {verb}
          </button>
        </div>
      </div>
    </form>
  )
}

export interface Draft {
  readonly texts: Texts
  readonly errors: Errors
  change(field: string, text: string): void
}

export function Field(props: {
  readonly draft: Draft
  readonly name: string
  readonly label: string
  readonly hint?: string | undefined
  readonly placeholder?: string | undefined
  /** With rows it is a text area, and with options a menu. */
  readonly rows?: number
  readonly options?: readonly (readonly [value: string, label: string])[]
  readonly type?: 'time' | 'number'
  readonly list?: string
  readonly isWide?: boolean
}): JSX.Element {
  const { draft, name, label, hint, placeholder, rows, options, type, list, isWide } = props
  const id = `field-${name}`
  const error = draft.errors[name]
  const text = draft.texts[name] ?? ''
  const firstText = useRef(text).current
  function handleInput({ currentTarget }: Event): void {
    const { value, validity } = currentTarget as HTMLInputElement
    const next = validity.badInput ? partialTime : value
    if (next !== text) draft.change(name, next)
  }
  const shared = {
    id,
    onInput: handleInput,
    'aria-invalid': error !== undefined,
    'aria-describedby': `${id}-note`,
  }
  const textProps = { ...shared, placeholder, value: text, spellcheck: false, autocomplete: 'off' }
  return (
    <div class={isWide ? 'field wide' : 'field'}>
      <label for={id}>{label}</label>
      {options && (
        <select {...shared} value={text}>
          {options.map(([value, caption]) => (
            <option key={value} value={value}>
              {caption}
            </option>
          ))}
        </select>
      )}
      {rows && <textarea {...textProps} rows={rows} />}
      {type === 'time' && (
        // It is not controlled, because setting a partial time would empty it.
        <input
          {...shared}
          type="datetime-local"
          step={1}
          defaultValue={firstText}
          onKeyUp={handleInput}
        />
      )}
      {!options && !rows && type !== 'time' && (
        <input {...textProps} list={list} inputMode={type === 'number' ? 'decimal' : undefined} />
      )}
      <div id={`${id}-note`}>
        {error !== undefined && (
          <p class="bad" role="alert">
            {error}
          </p>
        )}
        {hint !== undefined && <p class="q">{hint}</p>}
      </div>
    </div>
  )
}
