/**
 * Timed pauses. Their ends share the table of `keepExpired`, under a prefix that no scope has.
 */
import { now } from '../due-clock.ts'

/** Null unless the pause lasts beyond `afterMs`. */
export const pausedUntil = (scope: string, afterMs: string): string =>
  `(SELECT expires FROM holdfast_job_linger pause WHERE pause.scope = 'pause:' || ${scope} AND expires > ${afterMs})`

// These take the scope as ?1.
export const hasNoTimedPause: string = `${pausedUntil('?1', now)} IS NULL`
export const pauseLeftSql: string = `SELECT ${pausedUntil('?1', now)} - ${now} AS ms`
export const endPauseSql = "DELETE FROM holdfast_job_linger WHERE scope = 'pause:' || ?1"
export const extendPauseSql = (untilMs: string): string => `
  INSERT INTO holdfast_job_linger (scope, expires) VALUES ('pause:' || ?1, ${untilMs})
  ON CONFLICT DO UPDATE SET expires = max(expires, excluded.expires)`
