/**
 * A timeout for an engine's response. A frozen server keeps its connections open, so only a timeout detects it.
 */
import type { Timer, Timers } from '../../runtime/clock.ts'

/** @param onTimeout should discard the connection, which is still busy with the request. */
export async function answerWithin<Value>(
  timers: Timers,
  withinMs: number,
  answer: PromiseLike<Value>,
  silent: () => void,
): Promise<Value> {
  let timer: Timer | undefined
  const silence = new Promise<never>((_, reject) => {
    const giveUp = () => {
      silent()
      reject(new Error(`no answer within ${withinMs} ms`))
    }
    timer = timers.schedule(withinMs, giveUp, { background: true })
  })
  try {
    return await Promise.race([answer, silence])
  } finally {
    timer?.cancel()
  }
}
