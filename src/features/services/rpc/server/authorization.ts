/**
 * Authorization on the server, before a call takes a place in the queue and before its input is parsed.
 */
import { DeadlineExceededError, refuse, UnavailableError } from '../../../../core/errors/errors.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { Access } from '../../access/access-control.ts'
import { OverloadedError } from '../rpc-error.ts'
import type { ServedProcedure, ServerCall, ServerSession } from './server-call.ts'

/** What waits for the verification of its token; more is refused. Each call counts its headers in full. */
const verifyingBytesMax = 32 * 1_048_576
const callBytes = 8_192
/** For the calls in flight when a certificate expires. */
const graceMs = 60_000
const hourMs = 3_600_000

/**
 * @param resume gets a call once its token has been verified.
 * @returns a function that says whether a call may proceed at once. Otherwise the call is failed or resumed later.
 */
export function callAuthorizer(
  nowMs: () => number,
  resume: (call: ServerCall) => void,
): (call: ServerCall, target: ServedProcedure) => boolean {
  let verifyingBytes = 0

  async function awaitVerification(
    call: ServerCall,
    target: ServedProcedure,
    verifying: Promise<Access>,
  ): Promise<void> {
    call.payload = call.payload.slice()
    const sizeBytes = call.payload.length + callBytes
    verifyingBytes += sizeBytes
    try {
      if (!admits(call, target, await verifying) || call.isFinished) return
      if (nowMs() < call.atMs) return resume(call)
      throw new DeadlineExceededError(
        'not-applied',
        'the deadline passed while the token was verified',
      )
    } catch (error) {
      call.session.fail(call, error, !call.hasStarted)
    } finally {
      verifyingBytes -= sizeBytes
    }
  }

  return (call, target) => {
    if (target.authorize === undefined) return true
    const { session, request } = call
    const authorization = request.headers.authorization ?? request.headers.Authorization
    if (authorization !== undefined && verifyingBytes >= verifyingBytesMax) {
      session.fail(call, new OverloadedError('too many tokens wait to be verified'), true)
      return false
    }
    const access = target.authorize(target.labels.procedure, session, authorization)
    if (!(access instanceof Promise)) return admits(call, target, access)
    void awaitVerification(call, target, access)
    return false
  }
}

function admits(call: ServerCall, { route }: ServedProcedure, access: Access): boolean {
  if (access.status === 'allowed') {
    call.caller = access.caller
    return true
  }
  const reason =
    access.status === 'unauthenticated'
      ? `${route} needs a valid token`
      : `"${access.caller}" is not allowed to call ${route}`
  call.session.fail(call, refuse(reason, { access: access.status }), true)
  return false
}

/** Drains a connection when its certificate expires, or a stolen one would serve for as long as it stays open. */
export function endWithCertificate(
  { clock, timers }: Runtime,
  session: ServerSession,
  validUntilMs: number | undefined,
): { cancel(): void } {
  if (validUntilMs === undefined) return { cancel() {} }
  const after = (delayMs: number, act: () => void) =>
    timers.schedule(delayMs, act, { background: true })
  const close = (): void => session.close(new UnavailableError('its certificate has expired'))
  const check = (): void => {
    const leftMs = Math.ceil(validUntilMs - clock.wallMs())
    // In steps, because the wall clock can jump.
    timer = leftMs > 0 ? after(Math.min(leftMs, hourMs), check) : after(graceMs, close)
    if (!(leftMs > 0)) session.drain()
  }
  let timer = after(1_000, check)
  return { cancel: () => timer.cancel() }
}
