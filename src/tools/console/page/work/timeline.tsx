/**
 * Steps, waits, signals and children on one time axis. A row opens to its result and attempts.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { WorkDetail, WorkStep } from '../../work/types.ts'
import { view } from '../data/view.ts'
import { ForkButton } from '../forms/buttons.tsx'
import { workHref } from '../frame/route.ts'
import { Copy, jsonText } from '../parts/copy.tsx'
import { Panel } from '../parts/panel.tsx'
import { formatCount, formatDuration } from '../parts/quantity.tsx'
import { When } from '../parts/when.tsx'
import { Attempts, Facts, Status, statusStyle, Value } from './parts.tsx'

const rowsMax = 100
const isOpen = (step: WorkStep): boolean =>
  step.isOpen ?? ['running', 'waiting', 'retrying', 'parked'].includes(step.status)

export function Timeline(props: {
  readonly steps: readonly WorkStep[]
  readonly of: WorkDetail
}): JSX.Element {
  const { steps, of } = props
  const [shownMax, setShownMax] = useState(rowsMax)
  const nowMs = view.value?.nowMs ?? Date.now()
  const endOf = (step: WorkStep) => step.endedAtMs ?? (isOpen(step) ? nowMs : step.startedAtMs)
  const hidden = Math.max(0, steps.length - shownMax)
  const shown = steps.slice(hidden)
  const times = shown.flatMap((step) => [step.startedAtMs ?? [], endOf(step) ?? []].flat())
  const fromMs = Math.min(...times)
  const toMs = Math.max(...times)
  const aside = times.length > 0 && (
    <>
      {formatDuration(toMs - fromMs)} from <When atMs={fromMs} />
    </>
  )
  return (
    <Panel id="timeline" title="Timeline" aside={aside}>
      {steps.length === 0 && <p class="q">No step is stored yet.</p>}
      {hidden > 0 && (
        <button type="button" class="small" onClick={() => setShownMax(shownMax + 5 * rowsMax)}>
          Show earlier steps ({formatCount(hidden)})
        </button>
      )}
      <ol class="timeline">
        {shown.map((step, at) => (
          <Step
            key={hidden + at}
            endMs={endOf(step)}
            step={step}
            of={of}
            fromMs={fromMs}
            toMs={toMs}
          />
        ))}
      </ol>
    </Panel>
  )
}

function Step(props: {
  readonly step: WorkStep
  readonly of: WorkDetail
  readonly endMs: number | undefined
  readonly fromMs: number
  readonly toMs: number
}): JSX.Element {
  const { step, of, endMs, fromMs, toMs } = props
  const { type, label, status, startedAtMs = endMs, attemptList = [], link } = step
  const failures = attemptList.filter(({ error }) => error !== undefined).length
  const [isShown, setShown] = useState(status === 'failed' || (isOpen(step) && failures > 0))
  const share = (ms: number): string => `${(100 * ms) / Math.max(1, toMs - fromMs)}%`
  const tookMs = startedAtMs === undefined || endMs === undefined ? undefined : endMs - startedAtMs
  const hasDuration = step.endedAtMs !== undefined || isOpen(step)
  const style = statusStyle(status)[1] || (type === 'sleep' || type === 'wait' ? 'idle' : '')
  return (
    <li data-step={label}>
      <details open={isShown} onToggle={({ currentTarget }) => setShown(currentTarget.open)}>
        <summary>
          <span class="label">
            <small>{type}</small> {link ? <a href={workHref(link)}>{label}</a> : <b>{label}</b>}
            {failures > 0 && status !== 'failed' && (
              <small class="warn nb"> {failures} failed</small>
            )}
          </span>
          <Status status={status} />
          <span class="track">
            {startedAtMs !== undefined && tookMs !== undefined && (
              <i
                class={style}
                style={{ left: share(startedAtMs - fromMs), width: share(tookMs) }}
              />
            )}
          </span>
          <span class="num q">
            {tookMs === undefined || !hasDuration ? '' : formatDuration(tookMs)}
          </span>
        </summary>
        {isShown && <StepBody step={step} of={of} />}
      </details>
    </li>
  )
}

function StepBody({ step, of }: { readonly step: WorkStep; readonly of: WorkDetail }): JSX.Element {
  const { startedAtMs, endedAtMs, dueAtMs, value, reply, fork, attemptList = [] } = step
  const facts = [
    { label: 'Started', atMs: startedAtMs },
    { label: 'Ended', atMs: endedAtMs },
    { label: 'Due', atMs: dueAtMs },
  ]
  return (
    <div class="step">
      <Facts facts={[...(step.facts ?? []), ...facts.filter(({ atMs }) => atMs !== undefined)]} />
      {value && (
        <div>
          <Value value={value} />
          {'json' in value && <Copy what="JSON" text={jsonText(value.json)} />}
        </div>
      )}
      {reply && (
        <div>
          <p class="q">Reply</p>
          <Value value={reply} />
        </div>
      )}
      {attemptList.length > 0 && <Attempts list={attemptList} />}
      {fork && <ForkButton detail={of} point={fork} />}
    </div>
  )
}
