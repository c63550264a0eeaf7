/**
 * Manual fault injection: kill, pause and resume a process. It must be enabled, and turns itself off after 15 minutes.
 */
import { type Signal, signal } from '@preact/signals'
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { ConsoleView, ProcessView } from '../data/view.ts'
import { session, view } from '../data/view.ts'
import { notify, showDialog } from '../parts/dialog.tsx'
import { Icon } from '../parts/icon.tsx'
import { formatTime } from '../parts/quantity.tsx'

const durationMs = 15 * 60_000
/** By this browser's clock. */
const untilMs: Signal<number> = signal(0)

const isOn = (): boolean => Date.now() < untilMs.value

export function PracticeNote(): JSX.Element | null {
  // Reading the view subscribes to its updates, which hide the note when the time is up.
  if (view.value === undefined || !isOn()) return null
  return (
    <div class="note bad" role="status">
      <Icon name="bad" />
      <div>
        <b>Practice is on until {formatTime(untilMs.value, false)}.</b> You can inject failures
        under Processes.
      </div>
    </div>
  )
}

export function Practice(props: {
  readonly view: ConsoleView
  /** Without it, the reader chooses one. */
  readonly instance?: string
}): JSX.Element | null {
  // Only a supervisor can kill a process and start it again.
  if (!session.value?.sendsSignals) return null
  const on = isOn()
  const toggle = async (): Promise<void> => {
    const { name } = props.view
    const isConfirmed =
      !on &&
      (await showDialog({
        title: `Turn on practice failures in ${name}?`,
        say: 'For 15 minutes, this page can kill and pause processes. Customers may notice. Do it only while you monitor the system.',
        verb: 'Turn practice on',
        word: name,
        hard: true,
      }))
    untilMs.value = isConfirmed ? Date.now() + durationMs : 0
  }
  return (
    <section class="panel" aria-labelledby="practice">
      <div class="row">
        <button
          type="button"
          role="switch"
          class="switch"
          aria-checked={on}
          aria-labelledby="practice"
          onClick={() => void toggle()}
        />
        <h2 id="practice">Practice failures</h2>
        {!on && (
          <span class="q">
            Off. Turn it on to see how {props.view.name} stands a killed or paused process.
          </span>
        )}
      </div>
      {on && <Faults {...props} />}
    </section>
  )
}

function Faults(props: { readonly view: ConsoleView; readonly instance?: string }): JSX.Element {
  const { processes } = props.view
  const [chosen, setChosen] = useState(props.instance ?? processes.at(-1)?.instance ?? '')
  const process = processes.find(({ instance }) => instance === chosen)
  return (
    <div class="row faults">
      {props.instance === undefined && (
        <label>
          to{' '}
          <select value={chosen} onChange={({ currentTarget }) => setChosen(currentTarget.value)}>
            {processes.map(({ instance }) => (
              <option key={instance}>{instance}</option>
            ))}
          </select>
        </label>
      )}
      {process && <Buttons process={process} />}
    </div>
  )
}

function Buttons({ process }: { readonly process: ProcessView }): JSX.Element {
  const { instance, pid, paused } = process
  async function sendToSameProcess(signal: 'SIGKILL' | 'SIGSTOP', done: string): Promise<void> {
    const isSame = view.value?.processes.some((now) => now.instance === instance && now.pid === pid)
    if (isSame) await send(instance, signal, done)
    else notify(`Nothing happened: ${instance} has ended or restarted meanwhile.`)
  }
  const kill = async (): Promise<void> => {
    const isConfirmed = await showDialog({
      title: `Kill ${instance}?`,
      say: `${instance} ends at once. Calls that it has in flight fail, and are tried elsewhere. It is started again within seconds.`,
      verb: 'Kill',
      hard: true,
    })
    if (isConfirmed) await sendToSameProcess('SIGKILL', 'is killed')
  }
  const pause = async (): Promise<void> => {
    const isConfirmed = await showDialog({
      title: `Pause ${instance}?`,
      say: `${instance} stands still, as in a long garbage collection, until an operator resumes it. Its locks end and go to others.`,
      verb: 'Pause',
      hard: true,
    })
    if (isConfirmed) await sendToSameProcess('SIGSTOP', 'stands still')
  }
  return (
    <>
      <button type="button" class="danger" disabled={pid === null} onClick={() => void kill()}>
        Kill …
      </button>
      {paused ? (
        <Resume instance={instance} />
      ) : (
        <button type="button" class="danger" disabled={pid === null} onClick={() => void pause()}>
          Pause …
        </button>
      )}
    </>
  )
}

/** Resuming is harmless, so it needs neither confirmation nor practice mode. */
export function Resume({ instance }: { readonly instance: string }): JSX.Element {
  return (
    <button type="button" class="go" onClick={() => void send(instance, 'SIGCONT', 'goes on')}>
      Resume {instance}
    </button>
  )
}

async function send(instance: string, signalName: string, done: string): Promise<void> {
  const response = await fetch(`/api/processes/${encodeURIComponent(instance)}/kill`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ signal: signalName }),
  }).catch(() => undefined)
  if (response === undefined) notify('It may have happened: the server did not answer.')
  else if (response.ok) notify(`${instance} ${done}.`)
  else notify(`Nothing happened: ${await readError(response)}`)
}

async function readError(response: Response): Promise<string> {
  const body: unknown = await response.json().catch(() => undefined)
  const { error } = (body ?? {}) as { error?: { message?: string } }
  return error?.message ?? `the server answered with status ${response.status}.`
}
