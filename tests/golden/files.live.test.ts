/** Files that a release wrote, with work in flight, open whole in today's build. */
import { describe, test } from 'vitest'
import { opens } from './opens.mjs'
import { releases } from './stores.mjs'

// The readers mostly wait for leases. Those of one engine share a port, so releases take turns.
for (const version of Object.keys(releases)) {
  describe(`files of ${version}`, () => {
    for (const engine of ['sqlite', 'cluster']) test.concurrent(...opens(version, engine))
  })
}
