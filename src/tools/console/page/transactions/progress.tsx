/**
 * A saga as a bar of time: one part for each step where it ran, where it waited, and where it was undone.
 */
import type { JSX } from 'preact'
import { type IconName, State, type Tone } from '../parts/icon.tsx'
import { formatDuration } from '../parts/quantity.tsx'
import { lengthMs, type Step, type Transaction } from './transaction-list.ts'

/** Each looks different even without colour. */
export const kinds = ['waited', 'done', 'running', 'failed', 'undone'] as const
type Kind = (typeof kinds)[number]

interface Part {
  readonly kind: Kind
  readonly text: string
  readonly fromMs: number
  readonly toMs: number
}

export function Bar(props: {
  readonly of: Transaction
  /** What the whole width stands for. */
  readonly longestMs: number
  readonly nowMs: number
}): JSX.Element {
  const { of, longestMs, nowMs } = props
  const parts = buildParts(of, nowMs)
  const rest = longestMs - lengthMs(of, nowMs)
  const labels = parts.filter(({ kind }) => kind !== 'waited').map(({ text }) => text)
  return (
    <div class="bar" role="img" aria-label={labels.join('; ') || 'waits for its first step'}>
      {parts.map(({ kind, text, fromMs, toMs }) => (
        <i key={`${kind} ${text}`} class={kind} title={text} style={{ flexGrow: toMs - fromMs }} />
      ))}
      {rest > 0 && <i class="rest" style={{ flexGrow: rest }} />}
    </div>
  )
}

/** It is between two attempts, of a saga's step or of a second phase. */
const isFailingStep = ({ status, error }: Step): boolean =>
  error !== undefined && (status === 'waiting' || status === 'prepared')

function buildParts(saga: Transaction, nowMs: number): readonly Part[] {
  const ran = saga.steps.flatMap(({ name, status, attempts, ...step }): Part[] => {
    const parts: Part[] = []
    const add = (kind: Kind, fromMs: number, toMs = nowMs): void => {
      const tries = attempts > 1 && kind !== 'undone' ? `, ${attempts} attempts` : ''
      const text = `${name} ${kind}, ${formatDuration(Math.max(0, toMs - fromMs))}${tries}`
      parts.push({ kind, text, fromMs, toMs: Math.max(fromMs, toMs) })
    }
    const isFailing = isFailingStep({ name, status, attempts, ...step })
    const forward = isFailing
      ? 'failed'
      : status === 'failed' || status === 'running'
        ? status
        : 'done'
    // Between two attempts a step has an end, and is still not over.
    const endMs = status === 'running' ? nowMs : step.endedAtMs
    const undoEndMs = status === 'undoing' ? nowMs : step.undoEndedAtMs
    if (step.startedAtMs !== undefined) add(forward, step.startedAtMs, endMs)
    if (step.undoStartedAtMs !== undefined) add('undone', step.undoStartedAtMs, undoEndMs)
    return parts
  })
  const parts: Part[] = []
  let atMs = saga.startedAtMs ?? nowMs
  const wait = (untilMs: number): void => {
    const text = `waited ${formatDuration(untilMs - atMs)}`
    if (untilMs > atMs) parts.push({ kind: 'waited', text, fromMs: atMs, toMs: untilMs })
  }
  for (const part of ran.sort((a, b) => a.fromMs - b.fromMs)) {
    wait(part.fromMs)
    parts.push(part)
    atMs = Math.max(atMs, part.toMs)
  }
  wait(saga.endedAtMs ?? nowMs)
  return parts
}

const endIcons: Readonly<Record<string, readonly [IconName, Tone, string]>> = {
  completed: ['ok', '', 'committed'],
  compensated: ['back', '', 'rolled back'],
  cancelled: ['back', '', 'cancelled'],
  mixed: ['bad', 'bad', 'partly applied'],
  forced: ['bad', 'bad', 'ended by force'],
}

export function Progress({ of }: { readonly of: Transaction }): JSX.Element {
  const { status, steps, parked, cause } = of
  const [icon, tone, word] = endIcons[status] ?? []
  if (icon !== undefined && word !== undefined) {
    const reason = cause?.reason === undefined ? '' : `: ${cause.reason}`
    return <State icon={icon} tone={tone ?? ''}>{`${word}${reason}`}</State>
  }
  if (status === 'parked') {
    return <State icon="bad" tone="bad">{`stuck at ${parked?.step ?? 'a step'}`}</State>
  }
  const current = steps.find((step) => step.status === 'running' || step.status === 'undoing')
  if (current?.status === 'undoing') return <State icon="back">{`undoes ${current.name}`}</State>
  if (current !== undefined) {
    const tries = current.attempts > 1 ? `, attempt ${current.attempts}` : ''
    return <State icon="run" tone="acc">{`${current.name}${tries}`}</State>
  }
  const failing = steps.find(isFailingStep)
  if (failing !== undefined)
    return (
      <State icon="warn" tone="warn">{`${failing.name} failed, attempt ${failing.attempts}`}</State>
    )
  return <State icon="wait">{status === 'back' ? 'turning back' : 'waits'}</State>
}
