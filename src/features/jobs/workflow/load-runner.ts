/**
 * The replay engine is loaded when a worker starts or a run is forked, so that other processes do not pay for it.
 */
import { lazyModule } from '../../../core/runtime/lazy-module.ts'

export const loadRunner: () => Promise<typeof import('./worker/runner.ts')> = lazyModule(
  () => import('./worker/runner.ts'),
)
