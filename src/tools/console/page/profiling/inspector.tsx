/**
 * The inspector panel of a process: a session in which an operator evaluates expressions and captures variables at a line.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { Capture } from '../../../../core/observability/profiling/breakpoint.ts'
import { sendCommand } from '../data/commands.ts'
import { showDialog as confirm, notify } from '../parts/dialog.tsx'
import { Panel } from '../parts/panel.tsx'
import { formatTime } from '../parts/quantity.tsx'

interface Session {
  readonly session: string
  readonly untilMs: number
}

const longTimeout = { timeoutMs: 60_000 }
const entriesMax = 20
const showError = ({ message }: Error): void => notify(message)

export function Inspector({ instance }: { readonly instance: string }): JSX.Element {
  const [session, setSession] = useState<Session>()
  const [entries, setEntries] = useState<readonly string[]>([])
  const [isWaiting, setWaiting] = useState(false)

  async function open(): Promise<void> {
    const isConfirmed = await confirm({
      title: `Open an inspector session to ${instance}?`,
      say: 'You can run code in it and read its memory, and with that the data of customers. What you type is logged. The session ends after 10 minutes, and replaces any other.',
      verb: 'Open the session',
    })
    if (isConfirmed)
      await sendCommand<Session>(instance, 'inspector/open', null, longTimeout).then(
        setSession,
        showError,
      )
  }

  function close(): void {
    sendCommand(instance, 'inspector/close', session, longTimeout).catch(showError)
    setSession(undefined)
    setEntries([])
  }

  async function submit(event: Event): Promise<void> {
    event.preventDefault()
    const form = new FormData(event.target as HTMLFormElement)
    const expression = String(form.get('expression'))
    const position = String(form.get('place'))
    setWaiting(true)
    const output = await run(
      instance,
      { ...session, expression: expression || undefined },
      position,
    ).catch(({ message, code }) => {
      if (code === 'closed') setSession(undefined)
      return String(message)
    })
    setWaiting(false)
    const entry = `> ${expression}${position && ` at ${position}`}\n${output}`
    setEntries((older) => [entry, ...older].slice(0, entriesMax))
  }

  return (
    <Panel
      id="inspector"
      title="Inspector"
      size="profiling"
      aside={session && `until ${formatTime(session.untilMs)}`}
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

async function run(instance: string, input: object, position: string): Promise<string> {
  const [, file, line] = /^(.+):(\d+)$/.exec(position) ?? []
  if (file === undefined)
    return sendCommand<string>(instance, 'inspector/evaluate', input, longTimeout)
  const breakpoint = { ...input, file, line: Number(line) }
  const { variables, stack } = await sendCommand<Capture>(
    instance,
    'inspector/capture',
    breakpoint,
    longTimeout,
  )
  return [...variables.map((pair) => pair.join(' = ')), ...stack.map((at) => `  at ${at}`)].join(
    '\n',
  )
}
