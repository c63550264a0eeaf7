/**
 * A poll interval above every driver's default means that the user wants an idle node to leave the engine alone, so that a
 * serverless database can suspend. Periodic work then runs at multiples of that interval, so that it all shares one wake-up.
 */
export const usualPollMaxMs = 5_000

export const isSlowPoll = (pollMs: number): boolean => pollMs > usualPollMaxMs

export const untilNextPollMs = (nowMs: number, pollMs: number): number => pollMs - (nowMs % pollMs)
