/**
 * The retry machine decides on the attempts of one call of an upstream or the gateway. It updates its state and returns actions,
 * and has no other effect.
 *
 * An attempt that was not delivered can always go to another endpoint. One that was delivered is repeated only if the rules allow
 * it, and within the retry budget. A silent endpoint may only be slow, so after its share of the timeout the call is hedged, and
 * the first answer wins.
 *
 * `retry-protocol.ts` defines the state, events and actions. The phases follow each other like this:
 *
 *   paused       → round                 the call begins, or its pause ends
 *   running      → retry, pushed-back    an attempt has failed
 *   running      → hedge, reconnect      an attempt has been silent for its share of the timeout
 *   pushed-back  → retry                 the pause that the server asked for has ended
 *   retry        → fallback              no other endpoint is left, so one that has failed is tried again
 *   a pick       → running, paused       `round`, `retry`, `fallback`, `hedge` and `reconnect` wait for the host's `picked`
 *   any          → over                  an attempt has won, the call gives up, or the caller has left
 */
import { blame, blameLoser, blameSilent, ignore } from './blame.ts'
import {
  type Attempt,
  type Candidate,
  type Departure,
  type FailedAttempt,
  type Failure,
  type Picked,
  type Purpose,
  type RetryAction,
  type RetryEvent,
  type RetryState,
  sentCount,
} from './retry-protocol.ts'

/** Endpoints that a call tries without a pause. */
const triedMax = 20
/** After so many refused streams, a call avoids each further endpoint that refuses it. */
const refusalsMax = 10
/** Of several failures, the caller gets the one with the highest rank, which tells it most. */
const ranks = { refused: 0, undelivered: 0, misdirected: 1, broken: 2, declined: 3 }

export function step(state: RetryState, event: RetryEvent, nowMs: number): RetryAction[] {
  if (event.type === 'finished')
    return state.winner ? blame(state.winner, event.result, event.tookMs) : []
  if (state.phase === 'over') return []
  switch (event.type) {
    case 'began':
      return beginRound(state, nowMs)
    case 'picked':
      return onPicked(state, event, nowMs)
    case 'progressed': {
      const attempt = runningAttempt(state, event.attempt)
      if (attempt === undefined) return []
      attempt.isSent = event.isSent
      attempt.isWaitingForCaller = event.isWaitingForCaller
      return []
    }
    case 'consumed':
      state.isReplayable = false
      return []
    case 'failed':
      return onFailed(state, event.attempt, event.failure, nowMs)
    case 'won':
      return onWon(state, event.attempt, nowMs)
    case 'woke':
      return onWoke(state, nowMs)
    case 'left':
      return onLeft(state, event.departure, nowMs)
  }
}

function runningAttempt({ running }: RetryState, number: number): Attempt | undefined {
  return running.find((attempt) => attempt.number === number)
}

function pick(state: RetryState, purpose: Purpose, avoided = state.tried): RetryAction {
  state.phase = purpose
  return { type: 'pick', avoided, purpose }
}

function beginRound(state: RetryState, nowMs: number): RetryAction[] {
  if (nowMs >= state.deadlineMs) return expire(state, nowMs)
  state.tried = []
  return [pick(state, 'round')]
}

/**
 * Waits for one attempt's share of the timeout. A call with a single attempt has three shares, because connecting to
 * another endpoint does not count as an attempt.
 */
function awaitShare(state: RetryState, nowMs: number): RetryAction {
  const { rules, beganMs, deadlineMs } = state
  const atMs = nowMs + (deadlineMs - beganMs) / (rules.attemptsMax === 1 ? 3 : rules.attemptsMax)
  state.phase = 'running'
  return { type: 'wake', atMs: atMs > deadlineMs - 1 ? deadlineMs : atMs }
}

function isSafeToRepeat({ rules: { repeats }, running, ended }: RetryState): boolean {
  if (running.some(({ isSent }) => isSent)) return repeats === 'concurrently'
  if (ended.broken > 0) return repeats === 'concurrently' || repeats === 'in-turn'
  return ended.declined === 0 || repeats !== 'never'
}

function maySend(state: RetryState, nowMs: number): boolean {
  if (!state.isReplayable || nowMs >= state.deadlineMs || nowMs < state.notBeforeMs) return false
  return sentCount(state) < state.rules.attemptsMax && isSafeToRepeat(state)
}

/** Whether the endpoint that the host has picked is worth an attempt, for the purpose of the pick. */
function isUseful(state: RetryState, { id, health }: Candidate, picked: Picked): boolean {
  const { phase, tried, running, best, fallback } = state
  if (phase === 'round') return true
  if (tried.length >= triedMax) return false
  if (phase === 'fallback') return id === fallback
  if (tried.includes(id)) return false
  if (phase === 'hedge') {
    // The service is slow for everybody, or this call is slow on an endpoint that answers others.
    if (picked.slow.has(id)) return false
    const isHedged = running.length > 1
    if (isHedged && running.some(({ endpoint }) => !picked.slow.has(endpoint))) return false
  }
  const hasAnswer = best?.kind === 'declined'
  if (health === 'usable' || (!hasAnswer && running.length === 0)) return true
  // An ejected endpoint may have recovered, or may hang. It does not delay the answer of one that usually works.
  return health === 'ejected' && (!hasAnswer || picked.isBestFailing)
}

function onPicked(state: RetryState, picked: Picked, nowMs: number): RetryAction[] {
  const { candidate, hasBudget } = picked
  if (candidate === undefined || !isUseful(state, candidate, picked))
    return onNoEndpoint(state, hasBudget, nowMs)
  // Only a second delivery costs budget, and `onNoEndpoint` has already paid for that of a new round.
  if (state.phase === 'round' || sentCount(state) === 0) return send(state, candidate.id, nowMs)
  const next = hasBudget ? send(state, candidate.id, nowMs) : waitOrGiveUp(state, nowMs)
  return [{ type: 'budget', isGranted: hasBudget }, ...next]
}

function send(state: RetryState, endpoint: string, nowMs: number): RetryAction[] {
  const { phase, running } = state
  const attempt: Attempt = {
    number: state.attempts++,
    endpoint,
    beganMs: nowMs,
    isRepeat: sentCount(state) > 0,
    isSent: false,
    isWaitingForCaller: false,
    isLate: false,
  }
  if (phase === 'fallback') state.fallback = undefined
  if (phase === 'hedge' || phase === 'reconnect') state.unreported = running.at(-1)
  state.tried = [...state.tried, endpoint]
  state.running = [...running, attempt]
  const actions: RetryAction[] = [{ type: 'send', attempt }, awaitShare(state, nowMs)]
  // A connection that is still being made would deliver the request a second time.
  for (const other of running) if (!other.isSent) actions.push(...abandon(state, other, nowMs))
  if (attempt.number > 0) actions.push(...continueCall(state, true))
  return actions
}

/** The call continues after a failure or a silence: reports that, and drops a response that was kept only until now. */
function continueCall(state: RetryState, isRetried: boolean): RetryAction[] {
  const { unreported: attempt, best } = state
  state.unreported = undefined
  const actions = best?.keptUntil === 'retry-begins' ? forgetBest(state) : []
  return attempt === undefined ? actions : [...actions, { type: 'report', attempt, isRetried }]
}

function forgetBest(state: RetryState): RetryAction[] {
  const attempt = state.best?.attempt
  state.best = undefined
  return attempt === undefined ? [] : [{ type: 'cancel', attempt }]
}

/** No other endpoint is left, but one that has not answered may be restarting. */
function onNoEndpoint(state: RetryState, hasBudget: boolean, nowMs: number): RetryAction[] {
  const { phase, fallback, tried, best, rules, attempts } = state
  if (state.running.length > 0) return waitOrGiveUp(state, nowMs)
  if (phase === 'retry' && fallback !== undefined) {
    const others = tried.filter((id) => id !== fallback)
    return [pick(state, 'fallback', others)]
  }
  const waitsForReady = nowMs < state.beganMs + rules.waitForReadyMs
  const mayRepeatBroken =
    rules.waitForReadyMs > 0 && best?.kind === 'broken' && attempts < rules.attemptsMax
  const hasResponse = best?.keptUntil !== undefined
  if (hasResponse || !(waitsForReady || mayRepeatBroken)) return giveUp(state)
  const needsBudget = sentCount(state) > 0
  const budget: RetryAction[] = needsBudget ? [{ type: 'budget', isGranted: hasBudget }] : []
  if (needsBudget && !hasBudget) return [...budget, ...giveUp(state)]
  state.phase = 'paused'
  return [
    ...budget,
    { type: 'pause', baseMs: Math.min(200, 10 * 2 ** attempts) },
    ...continueCall(state, true),
  ]
}

/** No further attempt can be sent now, so the call waits for those that are running, if there are any. */
function waitOrGiveUp(state: RetryState, nowMs: number): RetryAction[] {
  const { phase } = state
  const attempt = state.running.at(-1)
  if (attempt === undefined) return giveUp(state)
  if (phase === 'hedge' || phase === 'reconnect')
    return [{ type: 'note', attempt, note: 'unhedged' }, awaitShare(state, nowMs)]
  state.phase = 'running'
  return continueCall(state, false)
}

function giveUp(state: RetryState): RetryAction[] {
  const attempt = state.best?.attempt
  state.phase = 'over'
  return [attempt ? { type: 'deliver', attempt } : { type: 'fail', isTimeout: false, silent: [] }]
}

/** Takes an attempt out of the running ones, and counts it if it was sent. */
function retire(state: RetryState, attempt: Attempt, kind: Failure['kind']): RetryAction[] {
  state.running = state.running.filter((other) => other !== attempt)
  if (kind === 'undelivered' || kind === 'refused') return []
  state.ended[kind] += 1
  return state.best?.keptUntil === 'retry-is-sent' ? forgetBest(state) : []
}

function abandon(
  state: RetryState,
  attempt: Attempt,
  nowMs: number,
  verdict = blameSilent(attempt, nowMs),
): RetryAction[] {
  const forgotten = retire(state, attempt, attempt.isSent ? 'broken' : 'undelivered')
  return [...verdict, { type: 'cancel', attempt }, ...forgotten]
}

function onFailed(
  state: RetryState,
  number: number,
  failure: Failure,
  nowMs: number,
): RetryAction[] {
  const attempt = runningAttempt(state, number)
  // The body of a kept response can break.
  if (attempt === undefined) return state.best?.attempt.number === number ? forgetBest(state) : []
  const { kind, result, isFallback, pushbackMs = 0 } = failure
  attempt.isSent = kind !== 'undelivered' && kind !== 'refused'
  const verdict =
    kind === 'refused' ? [ignore(attempt)] : blame(attempt, result, nowMs - attempt.beganMs)
  const actions = [...verdict, ...retire(state, attempt, kind)]
  actions.push(...keepIfBest(state, { ...failure, attempt }))
  state.unreported = attempt
  state.notBeforeMs = Math.max(state.notBeforeMs, nowMs + pushbackMs)
  if (attempt.isSent) state.fallback = isFallback ? attempt.endpoint : undefined
  if (kind === 'refused') {
    // The endpoint is only renewing its connection, so it may be picked again.
    state.refusals += 1
    if (state.refusals <= refusalsMax)
      state.tried = state.tried.filter((id) => id !== attempt.endpoint)
  }
  return [...actions, ...retry(state, nowMs)]
}

function keepIfBest(state: RetryState, failed: FailedAttempt): RetryAction[] {
  if (state.best !== undefined && ranks[failed.kind] < ranks[state.best.kind])
    return [{ type: 'cancel', attempt: failed.attempt }]
  const actions = forgetBest(state)
  state.best = failed
  return actions
}

function retry(state: RetryState, nowMs: number): RetryAction[] {
  const { notBeforeMs, running } = state
  if (maySend(state, nowMs)) return [pick(state, 'retry')]
  const maySendAfterPushback = nowMs < notBeforeMs && maySend(state, notBeforeMs)
  if (running.length > 0 || !maySendAfterPushback) return waitOrGiveUp(state, nowMs)
  state.phase = 'pushed-back'
  return [{ type: 'wake', atMs: notBeforeMs }]
}

function onWon(state: RetryState, number: number, nowMs: number): RetryAction[] {
  const winner = runningAttempt(state, number)
  if (winner === undefined) return []
  const actions = forgetBest(state)
  const losers = state.running.filter((attempt) => attempt !== winner)
  state.phase = 'over'
  state.winner = winner
  state.running = losers
  for (const loser of losers)
    actions.push(...abandon(state, loser, nowMs, blameLoser(loser, winner, nowMs)))
  return actions
}

function onWoke(state: RetryState, nowMs: number): RetryAction[] {
  const { phase, running, rules } = state
  if (nowMs >= state.deadlineMs) return expire(state, nowMs)
  if (phase === 'paused') return beginRound(state, nowMs)
  if (phase === 'pushed-back') return retry(state, nowMs)
  // With a single attempt, silence is expected, as in long polling.
  if (rules.attemptsMax === 1 && sentCount(state) > 0) return [awaitShare(state, nowMs)]
  const actions = running.flatMap((attempt) => markLate(attempt))
  const isBlocked = running.some(({ isLate }) => !isLate) || !isSafeToRepeat(state)
  if (isBlocked) return [...actions, awaitShare(state, nowMs)]
  const purpose = running.at(-1)?.isSent ? 'hedge' : 'reconnect'
  state.phase = purpose
  return [
    ...actions,
    ...(maySend(state, nowMs) ? [pick(state, purpose)] : waitOrGiveUp(state, nowMs)),
  ]
}

/** An endpoint that waits for a slow upload has done nothing wrong. */
function markLate(attempt: Attempt): RetryAction[] {
  attempt.isLate = !attempt.isWaitingForCaller
  return attempt.isLate && attempt.isSent ? [{ type: 'late', attempt }] : []
}

function abandonAll(state: RetryState, departure: Departure, nowMs: number): RetryAction[] {
  state.phase = 'over'
  return state.running.flatMap((attempt) => {
    // An attempt that has had only a small part of the time has not timed out.
    const hadHalfTheTime = attempt.beganMs - state.beganMs <= nowMs - attempt.beganMs
    if (departure === 'timeout' && hadHalfTheTime) attempt.isLate = !attempt.isWaitingForCaller
    return abandon(state, attempt, nowMs, blameSilent(attempt, nowMs, departure))
  })
}

function expire(state: RetryState, nowMs: number): RetryAction[] {
  const silent = state.running
  const actions = abandonAll(state, 'timeout', nowMs)
  if (state.best?.keptUntil !== undefined) return [...actions, ...giveUp(state)]
  return [{ type: 'fail', isTimeout: true, silent }, ...actions]
}

function onLeft(state: RetryState, departure: Departure, nowMs: number): RetryAction[] {
  return [...abandonAll(state, departure, nowMs), ...forgetBest(state)]
}
