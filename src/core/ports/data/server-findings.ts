/**
 * Findings about an engine's server: the settings that matter for Holdfast's guarantees. A driver reports them when it
 * opens, and `holdfast doctor URL` prints them.
 */
import type { Observer } from '../../observability/observer.ts'
import type { Runtime } from '../../runtime/runtime.ts'

/** One checked setting of a server. No field may contain a password or a URL. */
export type ServerFinding = {
  /** The name in the engine's documentation, such as `synchronous_commit`, or a topic, such as `version`. */
  readonly setting: string
  /** The value that was found, such as `off`, or `unknown` if the user may not read it. */
  readonly found: string
  /** `host:port`, if the engine has several servers. */
  readonly server?: string
} & (
  | { readonly severity: 'ok' }
  | {
      /**
       * `error`: a guarantee does not hold, or the driver cannot work. `warning`: the guarantees hold at a cost or only
       * under a condition, or the setting could not be checked.
       */
      readonly severity: 'warning' | 'error'
      /** The consequence, as a clause: `a crash of the server loses acknowledged messages`. */
      readonly breaks: string
      /** The fix, as an imperative clause: `set synchronous_commit = on`. */
      readonly change: string
    }
)

/** What `Driver.examine` is given. */
export interface ExamineContext {
  readonly runtime: Runtime
  readonly namespace: string
  readonly observer: Observer
}

/** Emits `serverSettingUnsafe` for each finding that is not `ok`. A driver calls it when it opens. */
export function reportFindings(
  observer: Pick<Observer, 'event'>,
  driver: string,
  findings: readonly ServerFinding[],
): void {
  for (const finding of findings) {
    if (finding.severity !== 'ok') observer.event('serverSettingUnsafe', { driver, ...finding })
  }
}
