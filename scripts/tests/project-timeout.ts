/**
 * Fails a test in virtual time that sets its own timeout. It would pass in CI, and expire at the low priority of the long tests.
 */
import { beforeEach, inject } from 'vitest'

declare module 'vitest' {
  interface ProvidedContext {
    testTimeout: number
  }
}

beforeEach(({ task }) => {
  if (task.timeout !== inject('testTimeout'))
    throw new Error(`remove this test's timeout of ${task.timeout} ms; vitest.config.ts sets it`)
})
