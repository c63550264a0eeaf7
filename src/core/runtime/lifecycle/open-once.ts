/**
 * Lazy opening: the first caller opens a resource, concurrent callers share that attempt, and a failed attempt is
 * forgotten, so that the next caller tries again.
 */

export interface OpenOnce<Resource> {
  (): Promise<Resource>
  /** The attempt that is running or has succeeded. Reading it opens nothing. */
  readonly attempt: Promise<Resource> | undefined
  /** The resource, once it is open. */
  readonly current: Resource | undefined
  /** Waits for a running attempt and gives what it opened, for closing. Opens nothing and never rejects. */
  settled(): Promise<Resource | undefined>
  /** The next call opens again. With `stale`, only if that is still the current attempt. */
  forget(stale?: Promise<Resource>): void
}

export function openOnce<Resource>(open: () => Promise<Resource>): OpenOnce<Resource> {
  function startAttempt(): Promise<Resource> {
    const attempt: Promise<Resource> = open().then(
      (resource) => {
        if (opened.attempt === attempt) opened.current = resource
        return resource
      },
      (error: unknown) => {
        opened.forget(attempt)
        throw error
      },
    )
    opened.attempt = attempt
    return attempt
  }

  const opened = Object.assign((): Promise<Resource> => opened.attempt ?? startAttempt(), {
    attempt: undefined as Promise<Resource> | undefined,
    current: undefined as Resource | undefined,
    // The caller that began the attempt gets its failure.
    settled: async (): Promise<Resource | undefined> => opened.attempt?.catch(() => undefined),
    forget(stale?: Promise<Resource>): void {
      if (stale !== undefined && stale !== opened.attempt) return
      opened.attempt = undefined
      opened.current = undefined
    },
  })
  return opened
}
