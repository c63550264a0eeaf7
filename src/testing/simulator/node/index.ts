export { patched, simulate, inVirtualTime } from './simulate.ts'
