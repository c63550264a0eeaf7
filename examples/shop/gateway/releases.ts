/**
 * Canary releases of the inventory. One process gets the new release, and the rollout gives it more and more customers.
 * At the end the other processes follow it, or it goes back. A gateway that restarts goes on from the deployment's file.
 */
import type { HoldfastNode } from 'holdfast'
import { rollout } from 'holdfast/services'
import { type Deployment, readDeployment, writeDeployment } from '../inventory/deployment.ts'
import { inventory } from '../shared/contracts.ts'
import { periodic } from '../shared/periodic.ts'
import { HttpError } from './http.ts'

export interface ReleaseView extends Deployment {
  /** The share of the customers that the canary has: `25 %`. */
  readonly share?: string | undefined
}

export interface Releases {
  deploy(isBroken: boolean): { readonly release: string }
  view(): Promise<ReleaseView>
}

export function releases(node: HoldfastNode, dataFolder: string): Releases {
  const rollouts = rollout(node, 'inventory', {
    service: inventory,
    percents: [25, 50, 100],
    everyMs: 2_000,
    callsMin: 40,
    // Capped, so that an outage of the present release does not excuse a broken one.
    healthy: (next, present) => next.errorShare <= Math.min(present.errorShare, 0.05) + 0.05,
  })
  periodic(node, 'deploy', 500, async (signal) => {
    const { canary: release, number, present } = readDeployment(dataFolder)
    if (release === undefined) return
    const end = await rollouts.run({ release }, { id: release, signal })
    // Another gateway may have noted the end, and begun the next release.
    if (readDeployment(dataFolder).canary !== release) return
    writeDeployment(
      dataFolder,
      end.status === 'committed'
        ? { number, present: release, last: `${release} was committed` }
        : { number, present, last: `${release} was rolled back: ${end.reason}` },
    )
  })
  return {
    deploy(isBroken) {
      const { canary, number, present } = readDeployment(dataFolder)
      if (canary !== undefined) {
        throw new HttpError(409, 'conflict', 'not-applied', `${canary} is still being rolled out`)
      }
      const release = `1.${number + 1}${isBroken ? '-broken' : ''}`
      writeDeployment(dataFolder, { number: number + 1, present, canary: release })
      return { release }
    },
    async view() {
      const deployment = readDeployment(dataFolder)
      const found = deployment.canary ? await rollouts.find(deployment.canary) : undefined
      return { ...deployment, share: found?.steps.find(({ status }) => status === 'running')?.name }
    },
  }
}
