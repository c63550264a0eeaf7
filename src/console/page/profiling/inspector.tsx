/**
 * The inspector panel of a process: a session in which an operator evaluates expressions and captures variables at a line.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { Capture } from '../../../observability/profiling/breakpoint.ts'
import { ask } from '../data/ask.ts'
import { ask as confirm, notify } from '../parts/dialog.tsx'
import { Panel } from '../parts/panel.tsx'
import { clock } from '../parts/quantity.tsx'

interface Session {
  readonly session: string
  readonly untilMs: number
}

const patient = { timeoutMs: 60_000 }
const entriesMax = 20
const failed = ({ message }: Error): void => notify(message)

export function Inspector({ instance }: { readonly instance: string }): JSX.Element {
  const [session, setSession] = useState<Session>()
  const [entries, setEntries] = useState<readonly string[]>([])
  const [isWaiting, setWaiting] = useState(false)

  async function open(): Promise<void> {
    const agreed = await confirm({
      title: `Open an inspector session to ${instance}?`,
      say: 'You can run code in it and read its memory, and with that the data of customers. What you type is logged. The session ends after 10 minutes, and replaces any other.',
      verb: 'Open the session',
    })
    if (agreed)
      await ask<Session>(instance, 'inspector/open', null, patient).then(setSession, failed)
  }

  function close(): void {
    ask(instance, 'inspector/close', session, patient).catch(failed)
    setSession(undefined)
    setEntries([])
  }

  async function submit(event: Event): Promise<void> {
    event.preventDefault()
    const form = new FormData(event.target as HTMLFormElement)
    const [expression, place] = [String(form.get('expression')), String(form.get('place'))]
    setWaiting(true)
    const answer = await run(
      instance,
      { ...session, expression: expression || undefined },
      place,
    ).catch(({ message, code }) => {
      if (code === 'closed') setSession(undefined)
      return String(message)
    })
    setWaiting(false)
    const entry = `> ${expression}${place && ` at ${place}`}\n${answer}`
    setEntries((older) => [entry, ...older].slice(0, entriesMax))
  }

  return (
    <Panel
      id="inspector"
      title="Inspector"
      size="profiling"
      aside={session && `until ${clock(session.untilMs)}`}
    >
      {session === undefined ? (
        <div class="row">
          <button type="button" onClick={open}>
            Open a session …
          </button>
          <span class="q">
            Evaluate expressions, and see the variables at a line when it next runs.
          </span>
        </div>
      ) : (
        <form class="row" autocomplete="off" onSubmit={submit}>
          <input name="expression" aria-label="Expression" placeholder="process.memoryUsage()" />
          <input
            name="place"
            aria-label="At line"
            placeholder="at file.js:41 (optional)"
            pattern=".+:\d+"
          />
          <button type="submit" class="go" disabled={isWaiting}>
            {isWaiting ? 'Waiting' : 'Run'}
          </button>
          <button type="button" onClick={close}>
            End the session
          </button>
        </form>
      )}
      {entries.length > 0 && <pre role="log">{entries.join('\n\n')}</pre>}
    </Panel>
  )
}

async function run(instance: string, input: object, place: string): Promise<string> {
  const [, file, line] = /^(.+):(\d+)$/.exec(place) ?? []
  if (file === undefined) return ask<string>(instance, 'inspector/evaluate', input, patient)
  const breakpoint = { ...input, file, line: Number(line) }
  const { variables, stack } = await ask<Capture>(
    instance,
    'inspector/capture',
    breakpoint,
    patient,
  )
  return [...variables.map((pair) => pair.join(' = ')), ...stack.map((at) => `  at ${at}`)].join(
    '\n',
  )
}
