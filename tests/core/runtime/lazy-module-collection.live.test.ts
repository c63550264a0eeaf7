import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, it } from 'vitest'
import { lazyModule, loadLazyModules } from '../../../src/core/runtime/lazy-module.ts'

it('loads a module whose loader was not kept, also after a garbage collection', async () => {
  let isLoaded = false
  lazyModule(async () => {
    isLoaded = true
  })
  // A weak reference keeps its target until the end of the current job.
  await setImmediate()
  setFlagsFromString('--expose-gc')
  runInNewContext('gc')()

  await loadLazyModules()

  expect(isLoaded).toBe(true)
})
