/**
 * Confirmation dialogs and toast notifications.
 */
import { type Signal, signal } from '@preact/signals'
import type { JSX } from 'preact'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'

export interface Confirmation {
  readonly title: string
  /** Explains the effect of the action, and whether it can be undone. */
  readonly say: string
  /** The label of the confirm button. Without it, the dialog only informs. */
  readonly verb?: string
  readonly hard?: boolean
  /** A word that the user must type to confirm. */
  readonly word?: string
}

interface PendingConfirmation extends Confirmation {
  readonly resolve: (isConfirmed: boolean) => void
}

const pending: Signal<PendingConfirmation | undefined> = signal(undefined)
const notice: Signal<string> = signal('')
let noticeTimer: ReturnType<typeof setTimeout> | undefined

/** @returns whether the user confirmed. */
export function showDialog(question: Confirmation): Promise<boolean> {
  pending.value?.resolve(false)
  return new Promise((resolve) => {
    pending.value = { ...question, resolve }
  })
}

export function notify(text: string): void {
  notice.value = text
  clearTimeout(noticeTimer)
  noticeTimer = setTimeout(() => {
    notice.value = ''
  }, 6_000)
}

export function Dialogs(): JSX.Element {
  return (
    <>
      {pending.value && <ConfirmDialog key={pending.value.title} question={pending.value} />}
      <div role="status">{notice.value !== '' && <div class="toast">{notice.value}</div>}</div>
    </>
  )
}

function ConfirmDialog({ question }: { readonly question: PendingConfirmation }): JSX.Element {
  const { title, say, verb, hard = false, word, resolve } = question
  const [typed, setTyped] = useState('')
  const close = (isConfirmed: boolean): void => {
    resolve(isConfirmed)
    if (pending.value === question) pending.value = undefined
  }
  function submit(event: SubmitEvent): void {
    event.preventDefault()
    if (verb !== undefined) close(true)
  }
  return (
    <Modal label={title} closed={() => close(false)}>
      <form onSubmit={submit}>
        <h2>{title}</h2>
        <p>{say}</p>
        {word !== undefined && (
          <label>
            Type <b>{word}</b> to go on
            <input
              data-first
              autocomplete="off"
              value={typed}
              onInput={({ currentTarget }) => setTyped(currentTarget.value)}
            />
          </label>
        )}
        <div class="row">
          <button
            type="button"
            data-first={verb === undefined ? true : undefined}
            onClick={() => close(false)}
          >
            {verb === undefined ? 'Close' : 'Leave it'}
          </button>
          {verb !== undefined && (
            <button
              type="submit"
              data-first
              class={hard ? 'danger' : 'go'}
              disabled={word !== undefined && typed !== word}
            >
              {verb}
            </button>
          )}
        </div>
      </form>
    </Modal>
  )
}

/** The Enter that opened a dialog must not confirm it by being held. */
function ignoreHeldEnter(event: KeyboardEvent): void {
  if (event.key === 'Enter' && event.repeat) event.preventDefault()
}

/**
 * Moves the focus to the first `data-first` element, and restores it on close. It closes when the address changes, as on Back,
 * because it is about the page that opened it.
 */
export function Modal(props: {
  readonly label: string
  closed(): void
  readonly children: JSX.Element | readonly (JSX.Element | false)[]
}): JSX.Element {
  const box = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => {
    const previousFocus = document.activeElement
    const closeOutside = ({ target }: Event): void => {
      if (target === box.current) props.closed()
    }
    const openedAt = location.hash
    // The event of the navigation that led here may arrive after the dialog has opened.
    const closeElsewhere = (): void => {
      if (location.hash !== openedAt) props.closed()
    }
    box.current?.showModal()
    addEventListener('hashchange', closeElsewhere)
    box.current?.addEventListener('click', closeOutside)
    box.current?.querySelector<HTMLElement>('[data-first]')?.focus()
    return () => {
      removeEventListener('hashchange', closeElsewhere)
      if (previousFocus instanceof HTMLElement) previousFocus.focus()
    }
  }, [])
  return (
    <dialog ref={box} aria-label={props.label} onClose={props.closed} onKeyDown={ignoreHeldEnter}>
      {props.children}
    </dialog>
  )
}
