/**
 * `holdfast/testing`: test your service in virtual time, with injected faults.
 */

export type { Misfit } from '../features/jobs/workflow/check-exported-run.ts'
export { checkBranch } from '../testing/check-branch/check-branch.ts'
export type {
  BranchReport,
  BranchViolation,
  CheckBranchOptions,
} from '../testing/check-branch/types.ts'
export {
  type ConformanceCase,
  conformance,
  type DriverUnderTest,
} from '../testing/driver-conformance.ts'
export {
  type EmbeddedEngine,
  type EmbeddedEngineOptions,
  type EmbeddedEngineStores,
  type EngineClientOptions,
  embeddedEngine,
} from '../testing/engine-models/embedded-engine.ts'
export {
  type IsolationMatrix,
  isolationMatrix,
} from '../testing/isolation-matrix/isolation-matrix.ts'
export type { Anomaly } from '../testing/isolation-matrix/schedules.ts'
export {
  type SimulationTest,
  type SimulationTestOptions,
  simulationTestWith,
  type TestFunction,
} from '../testing/simulation-test.ts'
export {
  type CleanOptions,
  expectClean,
  SimulationError,
} from '../testing/simulator/expect-clean.ts'
export {
  type Action,
  type Exploration,
  type ExplorationProgress,
  type ExplorationReport,
  explore,
  type Violation,
} from '../testing/simulator/exploration/explore.ts'
export { leastKey, permutations } from '../testing/simulator/exploration/explore-symmetry.ts'
export type { FaultKind } from '../testing/simulator/faults/fault-kind.ts'
export { faultKinds, optionalFaultKinds } from '../testing/simulator/faults/fault-plan.ts'
export type { HistoryJudge, Judgement } from '../testing/simulator/timeline/histories.ts'
export type { History, HistoryOperation, OpenCall } from '../testing/simulator/timeline/history.ts'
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
} from '../testing/simulator/world.ts'
export { checkReplay, type ReplayReport } from '../testing/test-node/check-replay.ts'
export { crashAtEveryStep } from '../testing/test-node/crash-at-every-step.ts'
export { CrashTestError } from '../testing/test-node/crash-test/trial.ts'
export { testNode } from '../testing/test-node/test-node.ts'
export type {
  CrashOptions,
  CrashReport,
  CrashScenario,
  TestNode,
  TestNodeOptions,
} from '../testing/test-node/types.ts'
export {
  inVirtualTime,
  type Scenario,
  simulate,
  type World,
  type WorldNodeOptions,
  type WorldProcessOptions,
} from '../testing/world.ts'
