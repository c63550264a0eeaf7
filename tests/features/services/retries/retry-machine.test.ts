/** Each row is a call with a deadline of 900 ms: its events, and after `→` the actions that each must cause. */
import { expect, it } from 'vitest'
import { failedBy } from '../../../../src/features/services/http/response-result.ts'
import { step } from '../../../../src/features/services/retries/retry-machine.ts'
import {
  appliedCount,
  type RetryAction,
  type RetryEvent,
  type RetryRules,
  retryState,
} from '../../../../src/features/services/retries/retry-protocol.ts'

/** `picked b slow=ab`, `declined 0 kept=end`, `left timeout`. */
function eventOf([word, subject, ...rest]: string[]): RetryEvent {
  const flags = Object.fromEntries(rest.map((flag) => [...flag.split('='), true].slice(0, 2)))
  const attempt = Number(subject)
  if (word === 'picked') {
    const candidate = subject === '-' ? undefined : { id: subject, health: flags.is ?? 'usable' }
    const slow = new Set<string>(flags.slow)
    return { type: word, candidate, hasBudget: !flags.broke, isBestFailing: false, slow }
  }
  if (word === 'sent' || word === 'uploading')
    return { type: 'progressed', attempt, isSent: true, isWaitingForCaller: word !== 'sent' }
  if (word === 'left') return { type: word, departure: subject }
  if (['began', 'woke', 'consumed', 'won'].includes(word)) return { type: word, attempt }
  const failure = {
    kind: word,
    result: failedBy(word),
    keptUntil: flags.kept,
    isFallback: flags.fallback,
    pushbackMs: Number(flags.pushback ?? 0),
  }
  return { type: 'failed', attempt, failure }
}

function textOf(action: RetryAction): string {
  switch (action.type) {
    case 'pick':
      return `pick ${action.purpose} ${action.avoided.join('')}`.trim()
    case 'wake':
      return `wake ${action.atMs}`
    case 'pause':
      return 'pause'
    case 'budget':
      return action.isGranted ? 'spend' : 'deny'
    case 'note':
      return `${action.note} ${action.attempt.number}`
    case 'blame':
      return `${action.tookMs === 0 ? 'ignore' : `blame ${action.result.result}`} ${action.attempt.number}`
    case 'fail':
      return action.isTimeout ? 'time out' : 'fail'
    default:
      return `${action.type} ${action.attempt.number}`
  }
}

const get = { repeats: 'concurrently' } as const
const post = { repeats: 'never' } as const
const hedged = [
  '1 sent 0',
  '300 woke → late 0, pick hedge a',
  '300 picked b → spend, send 1, wake 600, report 0',
  '301 sent 1',
]

it.each<[string, Partial<RetryRules>, string[], applied: number]>([
  ['an answer ends the call', get, ['1 sent 0', '5 won 0'], 0],
  [
    'an undelivered POST goes elsewhere, for free',
    post,
    [
      '5 undelivered 0 → unavailable 0, blame failed 0, pick retry a',
      '5 picked b broke → send 1, wake 305, report 0',
    ],
    0,
  ],
  ['a broken POST is not repeated', post, ['5 broken 0 → blame failed 0, deliver 0'], 1],
  [
    'nor is a broken PUT of the gateway',
    { repeats: 'if-declined' },
    ['5 broken 0 → blame failed 0, deliver 0'],
    1,
  ],
  ['nor a body that is gone', get, ['1 consumed', '5 broken 0 → blame failed 0, deliver 0'], 1],
  [
    'a silent POST is awaited',
    post,
    ['1 sent 0', '300 woke → late 0, wake 600', '900 woke → time out, blame failed 0, cancel 0'],
    1,
  ],
  [
    'a slow connection is replaced',
    post,
    [
      '300 woke → pick reconnect a',
      '300 picked b → send 1, wake 600, unavailable 0, blame failed 0, cancel 0, report 0',
    ],
    0,
  ],
  [
    'a slow upload is neither hedged nor blamed',
    get,
    [
      '1 uploading 0',
      '300 woke → wake 600',
      '900 woke → time out, cancelled 0, ignore 0, cancel 0',
    ],
    1,
  ],
  [
    'a hedge that wins blames the first',
    get,
    [...hedged, '310 won 1 → overtaken 0, blame failed 0, cancel 0'],
    1,
  ],
  ['a hedge that loses is ignored', get, [...hedged, '400 won 0 → ignore 1, cancel 1'], 1],
  [
    'a slow endpoint gets no hedge',
    get,
    ['1 sent 0', '300 woke → late 0, pick hedge a', '300 picked b slow=ab → unhedged 0, wake 600'],
    1,
  ],
  [
    'two frozen endpoints allow a second hedge',
    get,
    [
      ...hedged,
      '600 woke → late 0, late 1, pick hedge ab',
      '600 picked c slow=ab → spend, send 2, wake 900, report 1',
    ],
    2,
  ],
  [
    'a call that is slow on working endpoints gets none',
    get,
    [...hedged, '600 woke → late 0, late 1, pick hedge ab', '600 picked c → unhedged 1, wake 900'],
    2,
  ],
  [
    'only the first failure counts, and an answer outranks a break',
    { ...get, attemptsMax: 2 },
    [
      '5 declined 0 kept=end → blame failed 0, pick retry a',
      '5 picked b → spend, send 1, wake 455, report 0',
      '9 broken 1 → ignore 1, cancel 1, deliver 0',
    ],
    2,
  ],
  [
    'an empty budget ends the retries',
    get,
    ['5 declined 0 kept=end → blame failed 0, pick retry a', '5 picked b broke → deny, deliver 0'],
    1,
  ],
  [
    'an ejected endpoint does not delay an answer',
    get,
    ['5 declined 0 kept=end → blame failed 0, pick retry a', '5 picked b is=ejected → deliver 0'],
    1,
  ],
  [
    'a 421 is not passed on once a later attempt was sent',
    post,
    [
      '5 misdirected 0 kept=retry-is-sent → blame failed 0, pick retry a',
      '5 picked b → spend, send 1, wake 305, report 0',
      '9 broken 1 → ignore 1, cancel 0, deliver 1',
    ],
    1,
  ],
  [
    'a refused stream starts over',
    post,
    ['5 refused 0 → ignore 0, pick retry', '5 picked a → send 1, wake 305, report 0'],
    0,
  ],
  [
    'the only endpoint is the fallback',
    get,
    [
      '5 broken 0 fallback → blame failed 0, pick retry a',
      '5 picked a → pick fallback',
      '5 picked a → spend, send 1, wake 305, report 0',
    ],
    1,
  ],
  [
    'an upstream waits for an endpoint that restarts',
    { ...post, waitForReadyMs: 100 },
    [
      '5 undelivered 0 → unavailable 0, blame failed 0, pick retry a',
      '5 picked a → pause, report 0',
      '150 woke → pick round',
      '150 picked - → deliver 0',
    ],
    0,
  ],
  [
    'pushback delays the retry',
    get,
    ['5 declined 0 kept=end pushback=200 → blame failed 0, wake 205', '205 woke → pick retry a'],
    1,
  ],
  [
    'pushback forbids it',
    get,
    ['5 declined 0 kept=end pushback=Infinity → blame failed 0, deliver 0'],
    1,
  ],
  [
    "the caller's timeout is a failure",
    get,
    ['1 sent 0', '50 left timeout → blame failed 0, cancel 0'],
    1,
  ],
  [
    'its abort is none',
    get,
    ['1 sent 0', '50 left abort → cancelled 0, blame cancelled 0, cancel 0', '60 won 0'],
    1,
  ],
])('%s', (_, rules, lines, applied) => {
  const state = retryState(
    { attemptsMax: 3, repeats: 'never', waitForReadyMs: 0, ...rules },
    0,
    900,
  )
  step(state, eventOf(['began']), 0)
  step(state, eventOf(['picked', 'a']), 0)
  const happened = lines.map((line) => {
    const [given] = line.split(' → ')
    const [nowMs, ...words] = given.split(' ')
    const actions = step(state, eventOf(words), Number(nowMs)).map(textOf).join(', ')
    return actions === '' ? given : `${given} → ${actions}`
  })
  expect([happened, appliedCount(state)]).toEqual([lines, applied])
})
