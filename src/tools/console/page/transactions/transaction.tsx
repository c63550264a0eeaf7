/**
 * One transaction: what is done, what failed, what waits, and why it turned back.
 */

import type { JSX } from 'preact'
import { useRef } from 'preact/hooks'
import { findInstance, findOffers } from '../data/commands.ts'
import { type ConsoleView, mayAct, session } from '../data/view.ts'
import { hrefOf } from '../frame/route.ts'
import { Icon, type IconName, State, type Tone } from '../parts/icon.tsx'
import { NotFound } from '../parts/not-found.tsx'
import { Head, Panel } from '../parts/panel.tsx'
import { formatDuration, formatTime, pluralize } from '../parts/quantity.tsx'
import { formatDate } from '../parts/when.tsx'
import { EntryPage } from '../work/detail.tsx'
import { useWork } from '../work/requests.ts'
import { Input } from './input.tsx'
import { OperatorActions } from './operator-actions.tsx'
import { Progress } from './progress.tsx'
import {
  lengthMs,
  type Step,
  selectTransactions,
  type Transaction,
  type TransactionRow,
} from './transaction-list.ts'

const up = ['transactions', 'Transactions'] as const

interface PageProps {
  readonly view: ConsoleView
  /** `NAME/ID`. */
  readonly id: string
}

export function TransactionPage(props: PageProps): JSX.Element {
  const [name = '', ...rest] = props.id.split('/')
  if (!session.value?.readsStore || rest.length === 0) return <LiveTransaction {...props} />
  return <StoredTransaction key={props.id} shown={props} name={name} id={rest.join('/')} />
}

/** A service can keep its records in a store of its own. Then only its processes know the transaction. */
function StoredTransaction({
  shown,
  name,
  id,
}: { readonly shown: PageProps } & Record<'name' | 'id', string>): JSX.Element {
  const { output } = useWork<object | null>('show', { kind: 'saga', name, id })
  const wasPublished = useRef(false)
  wasPublished.current ||= selectTransactions(shown.view).some(({ key }) => key === shown.id)
  if (output === null && wasPublished.current) return <LiveTransaction {...shown} />
  return <EntryPage kind="saga" name={name} id={id} />
}

/** Shows a transaction from the snapshots of running processes. */
function LiveTransaction(props: PageProps): JSX.Element {
  const { view, id } = props
  // Processes drop finished transactions, so the page keeps the last report.
  const last = useRef<TransactionRow>(undefined)
  const current = selectTransactions(view).find(({ key }) => key === id)
  if (current !== undefined) last.current = current
  const saga = last.current?.key === id ? last.current : undefined
  if (saga === undefined) return <NotFound up={up} id={id} what="transaction" />
  const { startedAtMs = view.nowMs, endedAtMs } = saga
  const parked = endedAtMs === undefined ? saga.parked : undefined
  const stuck = parked === undefined ? '' : ` is stuck at ${parked.step}`
  const began = `Began on ${formatDate(startedAtMs)} at ${formatTime(startedAtMs)}`
  const ended =
    endedAtMs === undefined ? '' : `, ended after ${formatDuration(lengthMs(saga, view.nowMs))}`
  const old = current === undefined || saga.old ? ` As it was at ${formatTime(saga.atMs)}.` : ''
  return (
    <>
      <Head up={up} title={`${saga.id}${stuck}`} say={`${began}${ended}.${old}`}>
        {findOffers(view, 'traces/find').length > 0 && (
          <a href={hrefOf('traces', saga.id)}>Find its trace</a>
        )}
      </Head>
      {parked && (
        <div class="note bad" role="alert">
          <Icon name="bad" />
          <div>
            <b>It does not go on by itself.</b> {parked.reason}
          </div>
        </div>
      )}
      {parked && mayAct() && <OperatorActions of={saga} step={parked.step} />}
      <Panel id="steps" title="Steps" size="c8">
        <ol class="steps">
          {saga.steps.map((step) => (
            <StepRow
              key={step.name}
              step={step}
              nowMs={endedAtMs ?? view.nowMs}
              isOver={endedAtMs !== undefined || saga.cause !== undefined}
            />
          ))}
        </ol>
      </Panel>
      <Panel id="facts" title="About it" size="c4">
        <dl>
          <dt>state</dt>
          <dd class="reason">
            <Progress of={saga} />
          </dd>
          <RollbackCause cause={saga.cause} />
          <dt>{saga.way ?? 'saga'}</dt>
          <dd>
            {saga.name}, version {saga.version ?? '?'}
          </dd>
          <dt>led by</dt>
          <dd>
            <a href={hrefOf('processes', saga.instance)}>{saga.instance}</a>
          </dd>
          {Number(saga.epoch) > 1 && (
            <>
              <dt>resumed</dt>
              <dd>{pluralize(Number(saga.epoch) - 1, 'time')}</dd>
            </>
          )}
        </dl>
      </Panel>
      {mayAct() && findInstance(view, 'transactions/input', [saga.instance]) && <Input of={saga} />}
    </>
  )
}

function RollbackCause({ cause }: { readonly cause: Transaction['cause'] }): JSX.Element | null {
  if (cause === undefined) return null
  const { kind, step, reason, error, afterMs } = cause
  const detail =
    reason ?? error?.message ?? (afterMs === undefined ? '' : `after ${formatDuration(afterMs)}`)
  return (
    <>
      <dt>turned back</dt>
      <dd>
        {[kind, step === undefined ? '' : `at ${step}`].join(' ').trim() +
          (detail && `: ${detail}`)}
      </dd>
    </>
  )
}

const stepIcons: Readonly<Record<string, readonly [IconName, Tone, string]>> = {
  done: ['ok', '', 'done'],
  running: ['run', 'acc', 'runs'],
  prepared: ['wait', 'acc', 'voted yes'],
  failed: ['bad', 'bad', 'failed'],
  undoing: ['back', '', 'is undone now'],
  undone: ['back', '', 'undone'],
  skipped: ['ok', '', 'skipped by an operator'],
  waiting: ['wait', '', 'waits'],
  unused: ['stop', '', 'not run'],
}

function StepRow(props: {
  readonly step: Step
  readonly nowMs: number
  readonly isOver: boolean
}): JSX.Element {
  const { step, nowMs, isOver } = props
  const { name, status, attempts, startedAtMs, endedAtMs, error, doubt = false } = step
  const displayStatus =
    isOver && status === 'waiting' ? (attempts === 0 ? 'unused' : 'failed') : status
  const [icon, tone, word] = stepIcons[displayStatus] ?? ['wait', '', status]
  const tookMs =
    startedAtMs === undefined
      ? undefined
      : ((status === 'running' ? undefined : endedAtMs) ?? nowMs) - startedAtMs
  const settled = status === 'done' || status === 'undone' || status === 'skipped'
  return (
    <li class={tone === 'bad' ? 'bad' : ''} data-step={name} data-status={status}>
      <span class="dot">
        <Icon name={icon} />
      </span>
      <div>
        <div class="row">
          <h3>{name}</h3>
          <State icon={icon} tone={tone}>
            {word}
          </State>
          <span class="q end">
            {attempts > 1 && `${attempts} attempts · `}
            {tookMs !== undefined && formatDuration(Math.max(0, tookMs))}
          </span>
        </div>
        {step.address && <p class="q mono">{step.address}</p>}
        {error && !settled && (
          <p>
            <code>{error.code}</code>: {error.message}
          </p>
        )}
        {doubt && !settled && <p class="q">An attempt may have taken effect, or not.</p>}
      </div>
    </li>
  )
}
