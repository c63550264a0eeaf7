export { inVirtualTime, patched, simulate } from '../../../testing/simulator/node/simulate.ts'
