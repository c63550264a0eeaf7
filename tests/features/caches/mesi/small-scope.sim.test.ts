import { env, stdout } from 'node:process'
import { describe, expect, it } from 'vitest'
import { MesiCache } from '../../../../src/core/protocols/mesi/cache.ts'
import { MesiDirectory } from '../../../../src/core/protocols/mesi/directory.ts'
import { explore } from '../../../../src/testing/simulator/exploration/explore.ts'
import { type Mutant, type Scope, SmallScope } from '../../../scenarios/mesi/small-scope.sim.ts'

const scopes = {
  'upgrade against upgrade': { programs: ['get x, set x, get x', 'get x, set x'] },
  'write-back against recall': { programs: ['set x, evict x, get x', 'get x, set x, evict x'] },
  'three caches and two keys': { programs: ['set x, get y', 'set y', 'get x'] },
  'a duplicate': { programs: ['set x, evict x, set x', 'get x'], duplicates: 1 },
  'a full directory': { programs: ['set x, get y', 'set y, get x'], directoryLinesMax: 1 },
  'a cache that leaves': { programs: ['set x, set x, leave', 'get x, get x'] },
  'leases that run out': { programs: ['set x', 'get x'], fault: 'expiry' },
  'another directory': { programs: ['set x', 'get x'], fault: 'failover' },
} satisfies Record<string, Scope>

describe('CO-1 to CO-4: MESI is coherent in every order of events', () => {
  it.each(Object.entries(scopes))('%s', (_, scope) => {
    const { violation, complete, states } = explore(new SmallScope(scope))
    expect(violation && [violation.message, ...violation.path]).toBeUndefined()
    expect(complete).toBe(true)
    expect(states).toBeGreaterThan(100)
  })
})

/** 388,000 states in all. */
const largeScopes: readonly Scope[] = [
  { programs: ['set x, get y, evict x', 'set y, get x', 'get x, set x'] },
  { programs: ['set x, evict x, set x', 'get x, set x'], duplicates: 2 },
  { programs: ['set x, get x', 'get x, set x'], fault: 'expiry' },
  { programs: ['set x, get x', 'set x'], fault: 'failover' },
]

describe.runIf(env.HOLDFAST_SCOPES === 'large')('CO-2: with HOLDFAST_SCOPES=large', () => {
  it.each(largeScopes)('%j', (scope) => {
    const { violation, complete, states } = explore(new SmallScope(scope))
    stdout.write(`${states} states: ${JSON.stringify(scope)}\n`)
    expect(violation && [violation.message, ...violation.path]).toBeUndefined()
    expect(complete).toBe(true)
  })
})

const bugs: readonly [string, keyof typeof scopes, RegExp, Mutant][] = [
  [
    'an upgrade does not wait for the sharers',
    'upgrade against upgrade',
    /single writer|data value/,
    (message, receiver) => {
      if (message.kind !== 'acquire' || !(receiver instanceof MesiDirectory)) return message
      const holders = receiver.state.lines.get(message.key)?.holders
      if (holders?.get(message.session)?.state === 'S') holders.clear()
      return message
    },
  ],
  [
    'a recall that overtakes its grant is answered at once',
    'upgrade against upgrade',
    /single writer|data value/,
    (message) => (message.kind === 'recall' ? { ...message, request: -1 } : message),
  ],
  [
    'an evicted line is forgotten before its write-back arrives',
    'write-back against recall',
    /data value/,
    (message, receiver) => {
      if (message.kind !== 'recall' || !(receiver instanceof MesiCache)) return message
      const { lines } = receiver.state
      if (lines.get(message.key)?.isWritingBack) lines.delete(message.key)
      return message
    },
  ],
  [
    'a write-back is never confirmed',
    'write-back against recall',
    /nothing more can happen/,
    (message) => (message.kind === 'released' ? { ...message, sequence: -1 } : message),
  ],
  [
    'grants have no sequence numbers',
    'a duplicate',
    /single writer|data value/,
    (message, receiver) => {
      if (receiver instanceof MesiDirectory) receiver.state.sequence = 0
      return message
    },
  ],
  [
    'the value from before a lost owner is given out',
    'a cache that leaves',
    /data value/,
    (message, receiver) => {
      if (message.kind !== 'leave' || !(receiver instanceof MesiDirectory)) return message
      const holder = receiver.state.lines.get('x')?.holders.get(message.session)
      if (holder) holder.state = 'S'
      return message
    },
  ],
  [
    'a cache reads beyond its lease',
    'leases that run out',
    /single writer|data value/,
    (message) => (message.kind === 'lease' ? { ...message, forMs: 1.1 * message.forMs } : message),
  ],
  [
    'a directory gives leases beyond its own',
    'another directory',
    /single writer|data value/,
    (message, receiver) => {
      if (receiver instanceof MesiDirectory && receiver.state.heldUntilMs > 0)
        receiver.holdUntil(Infinity)
      return message
    },
  ],
]

it.each(bugs)('CO-2: the model checker finds that %s', (_, scope, finding, bug) => {
  expect(explore(new SmallScope(scopes[scope], bug)).violation?.message).toMatch(finding)
})
