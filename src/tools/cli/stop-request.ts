/**
 * Shutdown signals for long-running commands.
 */
import process from 'node:process'

/** One Ctrl-C can arrive twice: from the terminal, and from npm, which passes it on. */
const duplicateWindowMs = 1_000
const parentEveryMs = 500

/** Resolves on SIGTERM or SIGINT. The same signal more than a second later ends the process at once. */
export function stopRequested(): Promise<void> {
  return new Promise((resolve) => {
    for (const signal of ['SIGTERM', 'SIGINT'] as const) {
      const onSignal = (): void => {
        setTimeout(() => process.off(signal, onSignal), duplicateWindowMs).unref()
        resolve()
      }
      process.on(signal, onSignal)
    }
    if (isRunByNpm(process.env)) whenOrphaned(resolve)
  })
}

/** Detects `npx holdfast …`, or a package script that runs only this command in the foreground. */
function isRunByNpm({ npm_lifecycle_script: script = '' }: NodeJS.ProcessEnv): boolean {
  return /^"?holdfast"?( [^&]*)?$/.test(script)
}

/** npm passes SIGTERM to its shell, and dash then exits without passing it on. */
function whenOrphaned(callback: () => void): void {
  const { ppid } = process
  setInterval(() => process.ppid !== ppid && callback(), parentEveryMs).unref()
}
