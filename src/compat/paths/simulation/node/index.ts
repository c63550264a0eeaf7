export { patched } from '../../../../testing/simulator/node/index.ts'
export { inVirtualTime, simulate } from '../../../simulation/node-simulation.ts'
