export {
  type BrowserPlatformOptions,
  browserPlatform,
} from '../../testing/simulator/browser/platform.ts'
export {
  type CleanOptions,
  expectClean,
  SimulationError,
} from '../../testing/simulator/expect-clean.ts'
export {
  type Action,
  type Exploration,
  type ExplorationProgress,
  type ExplorationReport,
  explore,
  type Violation,
} from '../../testing/simulator/exploration/explore.ts'
export { leastKey, permutations } from '../../testing/simulator/exploration/explore-symmetry.ts'
export type { FaultKind } from '../../testing/simulator/faults/fault-kind.ts'
export { faultKinds, optionalFaultKinds } from '../../testing/simulator/faults/fault-plan.ts'
export type { HttpReceiver, HttpReply } from '../../testing/simulator/http/http-client.ts'
export { inVirtualTimeOn } from '../../testing/simulator/in-virtual-time.ts'
export { type Scenario, simulateOn } from '../../testing/simulator/simulate.ts'
export type { Platform } from '../../testing/simulator/simulation-context.ts'
export type { HistoryJudge, Judgement } from '../../testing/simulator/timeline/histories.ts'
export type {
  History,
  HistoryOperation,
  OpenCall,
} from '../../testing/simulator/timeline/history.ts'
export {
  type SimulatedCertificateOptions,
  simulatedCertificate,
} from '../../testing/simulator/tls/handshake.ts'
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
} from '../../testing/simulator/world.ts'
