/**
 * The small parts of the pages of stored work: a status, facts, a value and attempts.
 */
import { Fragment, type JSX } from 'preact'
import type {
  WorkAttempt,
  WorkEntry,
  WorkFact,
  WorkKind,
  WorkStatus,
  WorkValue,
} from '../../work/types.ts'
import { hrefOf, workHref } from '../frame/route.ts'
import { Copy, JsonView } from '../parts/copy.tsx'
import { Icon, type IconName, State, type Tone } from '../parts/icon.tsx'
import { formatDuration } from '../parts/quantity.tsx'
import { When } from '../parts/when.tsx'
import { namesByKind } from './requests.ts'

type StatusStyle = readonly [IconName, Tone]

const byTone: Readonly<Record<WorkStatus['tone'], StatusStyle>> = {
  good: ['ok', ''],
  busy: ['run', 'acc'],
  idle: ['wait', ''],
  warn: ['warn', 'warn'],
  bad: ['bad', 'bad'],
}
/** These look alike in every kind, and in steps and attempts. */
const byStatus = new Map<string, StatusStyle>([
  ['completed', byTone.good],
  ['received', byTone.good],
  ['running', byTone.busy],
  ['failed', byTone.bad],
  ['parked', byTone.bad],
  ['lease-expired', byTone.warn],
  ['timed-out', byTone.warn],
  ['cancelled', ['stop', '']],
  ['refused', byTone.warn],
  ['in-doubt', byTone.warn],
  ['not-run', ['stop', '']],
  ['skipped', ['next', '']],
  ['paused', ['pause', 'warn']],
  ['replied', byTone.good],
  ['retrying', byTone.warn],
  ['waiting-for-a-worker', byTone.warn],
  ['gone', byTone.bad],
  ['retried', ['back', '']],
])

export function statusStyle(status: string, kind?: WorkKind): StatusStyle {
  const statuses = kind && namesByKind.value[kind]?.output?.statuses
  const tone = statuses?.find((item) => item.status === status)?.tone
  return byStatus.get(status) ?? byTone[tone ?? 'idle']
}

/** `rolled-back` is "rolled back". */
export const statusText = (status: string): string => status.replaceAll('-', ' ')

export function Status(props: { readonly status: string; readonly kind?: WorkKind }): JSX.Element {
  const [icon, tone] = statusStyle(props.status, props.kind)
  return (
    <State icon={icon} tone={tone}>
      {statusText(props.status)}
    </State>
  )
}

export function Flags({ entry }: { readonly entry: WorkEntry }): JSX.Element {
  const flags = [...(entry.flags ?? []), ...(entry.leaseExpiredAtMs ? ['lease-expired'] : [])]
  return (
    <>
      {flags.map((flag) => (
        <Fragment key={flag}>
          {' '}
          <State icon={flag === 'paused' ? 'pause' : 'warn'} tone="warn">
            {statusText(flag)}
          </State>
        </Fragment>
      ))}
    </>
  )
}

export function EntryStatus({ entry }: { readonly entry: WorkEntry }): JSX.Element {
  return (
    <>
      <Status kind={entry.kind} status={entry.status} />
      <Flags entry={entry} />
    </>
  )
}

export function Failure({ error }: { readonly error: string | undefined }): JSX.Element | null {
  if (error === undefined) return null
  return (
    <div class="note bad prose" role="alert">
      <Icon name="bad" />
      <div>{error}</div>
    </div>
  )
}

export function FactValue({ fact }: { readonly fact: WorkFact }): JSX.Element {
  const { text, atMs, durationMs, link, traceId } = fact
  const href = link ? workHref(link) : traceId && hrefOf('traces', traceId)
  if (href) return <a href={href}>{text ?? traceId ?? link?.id ?? link?.name}</a>
  if (atMs !== undefined)
    return (
      <>
        <When atMs={atMs} withDistance />
        {text && <p class="q">{text}</p>}
      </>
    )
  return <>{durationMs === undefined ? text : formatDuration(durationMs)}</>
}

export function Facts({ facts }: { readonly facts: readonly WorkFact[] }): JSX.Element {
  return (
    <dl class="facts">
      {facts.map((fact) => (
        <Fragment key={fact.label}>
          <dt>{fact.label}</dt>
          <dd>
            <FactValue fact={fact} />
          </dd>
        </Fragment>
      ))}
    </dl>
  )
}

export function Value({ value }: { readonly value: WorkValue }): JSX.Element {
  if (!('hidden' in value)) return <JsonView of={value.json} />
  return (
    <p class="q prose withheld">
      <Icon name="locks" /> {value.hidden}
    </p>
  )
}

/** Newest first. Only the newest stack is open. */
export function Attempts({ list }: { readonly list: readonly WorkAttempt[] }): JSX.Element {
  const newestFailed = list.findLastIndex(({ error, stack }) => (stack ?? error) !== undefined)
  const rows = list.map((entry, at) => {
    const { attempt, status, process, startedAtMs, endedAtMs, error, stack = error } = entry
    const head = (
      <>
        {attempt !== undefined && <b>Attempt {attempt}</b>}
        <Status status={status} />
        {process !== undefined && <span class="q prose">on {process}</span>}
        <span class="q">
          <When atMs={endedAtMs ?? startedAtMs} />
          {startedAtMs !== undefined &&
            endedAtMs !== undefined &&
            ` · ${formatDuration(endedAtMs - startedAtMs)}`}
        </span>
      </>
    )
    return (
      <li key={at}>
        {stack === undefined ? (
          <div class="attempt">{head}</div>
        ) : (
          <details open={at === newestFailed}>
            <summary class="attempt">
              {head}
              <span class="gist">{error}</span>
            </summary>
            <pre class="json">
              {stack.split('\n').map((line, number) => (
                <span key={number} class={/^\s+at /.test(line) ? 'frame q' : ''}>
                  {`${line}\n`}
                </span>
              ))}
            </pre>
            <Copy what="stack" text={stack} />
          </details>
        )}
      </li>
    )
  })
  return <ol class="attempts">{rows.reverse()}</ol>
}
