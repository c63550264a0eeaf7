/**
 * A timeout for an engine's response. A frozen server keeps its connections open, so only a timeout detects it.
 */
import type { Timer, Timers } from '../../core/runtime/clock.ts'
import { scheduleTimeout } from '../../core/runtime/sleep.ts'

/** @param onTimeout should discard the connection, which is still busy with the request. */
export async function awaitResponse<Value>(
  timers: Timers,
  timeoutMs: number,
  response: PromiseLike<Value>,
  onTimeout: () => void,
): Promise<Value> {
  let timer: Timer | undefined
  const timeout = new Promise<never>((_, reject) => {
    const expire = () => {
      onTimeout()
      reject(new Error(`no answer within ${timeoutMs} ms`))
    }
    timer = scheduleTimeout(timers, timeoutMs, expire, { background: true })
  })
  try {
    return await Promise.race([response, timeout])
  } finally {
    timer?.cancel()
  }
}
