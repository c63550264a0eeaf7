/**
 * The cells that the tables of locks and of elections share.
 */
import type { JSX } from 'preact'
import { lockLabel } from '../../work/locks/lease-names.ts'
import { holderId } from '../../work/locks/types.ts'
import { visibleText } from '../../work/visible-text.ts'
import { mayAct } from '../data/view.ts'
import { hrefOf } from '../frame/route.ts'
import { notify, showDialog } from '../parts/dialog.tsx'
import { formatCount, formatDuration, pluralize, Quantity, timeParts } from '../parts/quantity.tsx'
import { act } from '../processes/operate.ts'
import { request, revision } from '../work/requests.ts'
import type { LockRow } from './lock-rows.ts'

interface Props {
  readonly row: LockRow
}

const linesMax = 5

export function LockName({ row }: Props): JSX.Element {
  const notes = [
    ...(row.kind === 'lock' || row.kind === 'election' ? [] : [row.kind]),
    ...(row.isStored ? [] : ['reported by a process']),
  ]
  return (
    <>
      {visibleText(lockLabel(row))}
      {notes.length > 0 && <small class="as-of">{notes.join(', ')}</small>}
    </>
  )
}

export function Duration({ ms }: { readonly ms: number | undefined }): JSX.Element {
  return ms === undefined ? <span class="q">unknown</span> : <Quantity of={timeParts(ms)} />
}

function Lines({ of }: { readonly of: readonly (JSX.Element | string)[] }): JSX.Element {
  if (of.length === 0) return <span class="q">none</span>
  return (
    <>
      {of.slice(0, linesMax).map((line, index) => (
        <div key={index}>{line}</div>
      ))}
      {of.length > linesMax && <div class="q">and {formatCount(of.length - linesMax)} others</div>}
    </>
  )
}

export function Holders({ row }: Props): JSX.Element {
  const lines = row.holders.map(({ holder, instance }) =>
    instance === undefined ? (
      visibleText(holder || 'unnamed')
    ) : (
      <a key={instance} href={hrefOf('processes', instance)}>
        {instance}
      </a>
    ),
  )
  return lines.length > 0 || row.isStored ? <Lines of={lines} /> : <span class="q">unknown</span>
}

export function Waiters({ row }: Props): JSX.Element {
  const lines = row.waiters?.map(({ holder, calls = 1, waitedMs }) =>
    [
      visibleText(holder || 'an unnamed process'),
      ...(calls > 1 ? [pluralize(calls, 'call')] : []),
      ...(waitedMs === undefined ? [] : [`for ${formatDuration(waitedMs)}`]),
    ].join(', '),
  )
  return lines === undefined ? <span class="q">unknown</span> : <Lines of={lines} />
}

/** It goes through the store if it can, because the holder may be the process that hangs. */
export function Evict({ row }: Props): JSX.Element | null {
  const { lease, holders, isStored } = row
  const { holder = '', token, instance = '' } = holders.at(-1) ?? {}
  // A process evicts by the token, so a lock that the store lacks needs one.
  const isEvictable = holders.length > 0 && (isStored || token !== undefined)
  if (!mayAct() || !isEvictable) return null
  const name = visibleText(lockLabel(row))
  const from = holders.length > 1 ? pluralize(holders.length, 'holder') : visibleText(holder)
  const done = `${name} was taken from ${from}.`

  async function evict(): Promise<void> {
    const isConfirmed = await showDialog({
      verb: 'Take away',
      hard: true,
      title: `Take ${name} from ${from}?`,
      say: 'All its holders lose it, and the next may have it at once. They learn of it at their next renewal: until then they go on, and only a fence stops their writes.',
    })
    if (!isConfirmed) return
    if (isStored) {
      await request<boolean>('evict', {}, { lease, token, seen: holders.map(holderId) }).then(
        (wasHeld) =>
          notify(
            wasHeld ? done : `Nothing happened: ${name} was released, or has another holder now.`,
          ),
        ({ message, outcome }) =>
          notify(
            `${outcome === 'unknown' ? 'It may have happened' : 'Nothing happened'}: ${message}`,
          ),
      )
    } else await act(instance, 'leases/evict', { name: lease, token }, () => done)
    revision.value += 1
  }

  return (
    <button type="button" class="danger" onClick={() => void evict()}>
      Take away …
    </button>
  )
}
