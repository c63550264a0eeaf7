export { type BrowserPlatformOptions, browserPlatform } from './browser/platform.ts'
export { type CleanOptions, expectClean, SimulationError } from './expect-clean.ts'
export {
  type Action,
  type Exploration,
  type ExplorationProgress,
  type ExplorationReport,
  explore,
  type Violation,
} from './exploration/explore.ts'
export { leastKey, permutations } from './exploration/explore-symmetry.ts'
export type { FaultKind } from './faults/fault-kind.ts'
export { faultKinds, optionalFaultKinds } from './faults/fault-plan.ts'
export type { HttpReceiver, HttpReply } from './http/http-client.ts'
export { inVirtualTimeOn } from './in-virtual-time.ts'
export { type Scenario, simulateOn } from './simulate.ts'
export type { Platform } from './simulation-context.ts'
export type { HistoryJudge, Judgement } from './timeline/histories.ts'
export type { History, HistoryOperation, OpenCall } from './timeline/history.ts'
export { type SimulatedCertificateOptions, simulatedCertificate } from './tls/handshake.ts'
export type {
  ClientOptions,
  Fault,
  FaultControl,
  Fixture,
  Machine,
  Process,
  ProcessOptions,
  SimulateOptions,
  SimulationFailure,
  SimulationReport,
  Timeline,
  World,
} from './world.ts'
