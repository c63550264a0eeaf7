/**
 * `holdfast demo`: runs `holdfast up` on the copy of `examples/shop` that ships in the package.
 */
import process from 'node:process'
import { requirePackageFile } from '../../../core/runtime/nodejs/package-files/location.ts'
import { runUp, type UpRequest } from '../up/up.ts'

export interface DemoRequest extends Omit<UpRequest, 'plan'> {
  readonly idle: boolean
}

export async function runDemo({ idle, ...request }: DemoRequest): Promise<void> {
  const plan = requirePackageFile('examples/shop/plan.js', 'holdfast demo')
  // The shop's processes inherit these.
  process.env.HOLDFAST_SHOP_OBSERVE ??= 'traces'
  process.env.SHOP_CUSTOMERS = idle ? 'off' : 'on'
  stopWithParent()
  await runUp({ ...request, plan, isDisposable: true, isPrinted: withoutSimulatedFaults() })
}

/** The simulated faults of `examples/shop/wholesale` and their stacks would push the console's address off the screen. */
function withoutSimulatedFaults(): (line: string) => boolean {
  const fault = /job (send-email|render-invoice): \S+ failed on attempt|(w-express|t-1) is parked/
  const isInFault = new Map<string, boolean>()
  return (line) => {
    const [instance = ''] = line.split(':', 1)
    if (!line.startsWith(`${instance}:     at `)) isInFault.set(instance, fault.test(line))
    return !isInFault.get(instance)
  }
}

/** npm and npx start a command through a shell, which can end without passing the signal on. */
function stopWithParent(): void {
  if (process.env.npm_lifecycle_event === undefined) return
  const parent = process.ppid
  setInterval(() => {
    if (process.ppid !== parent) process.kill(process.pid, 'SIGTERM')
  }, 1_000).unref()
}
