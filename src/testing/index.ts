/**
 * `holdfast/testing`: test your service in virtual time, with injected faults.
 */

export type { Misfit } from '../jobs/workflow/check-exported-run.ts'
export { checkBranch } from './check-branch/check-branch.ts'
export type { BranchReport, BranchViolation, CheckBranchOptions } from './check-branch/types.ts'
export { type ConformanceCase, conformance, type DriverUnderTest } from './driver-conformance.ts'
export {
  type EmbeddedEngine,
  type EmbeddedEngineOptions,
  type EmbeddedEngineStores,
  type EngineClientOptions,
  embeddedEngine,
} from './engine-models/embedded-engine.ts'
export { type IsolationMatrix, isolationMatrix } from './isolation-matrix/isolation-matrix.ts'
export type { Anomaly } from './isolation-matrix/schedules.ts'
export {
  type SimulationTest,
  type SimulationTestOptions,
  simulationTestWith,
  type TestFunction,
} from './simulation-test.ts'
export { type CleanOptions, expectClean, SimulationError } from './simulator/expect-clean.ts'
export {
  type Action,
  type Exploration,
  type ExplorationProgress,
  type ExplorationReport,
  explore,
  type Violation,
} from './simulator/exploration/explore.ts'
export { leastKey, permutations } from './simulator/exploration/explore-symmetry.ts'
export type { FaultKind } from './simulator/faults/fault-kind.ts'
export { faultKinds, optionalFaultKinds } from './simulator/faults/fault-plan.ts'
export type { HistoryJudge, Judgement } from './simulator/timeline/histories.ts'
export type { History, HistoryOperation, OpenCall } from './simulator/timeline/history.ts'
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
} from './simulator/world.ts'
export { checkReplay, type ReplayReport } from './test-node/check-replay.ts'
export { crashAtEveryStep } from './test-node/crash-at-every-step.ts'
export { CrashTestError } from './test-node/crash-test/trial.ts'
export { testNode } from './test-node/test-node.ts'
export type {
  CrashOptions,
  CrashReport,
  CrashScenario,
  TestNode,
  TestNodeOptions,
} from './test-node/types.ts'
export {
  inVirtualTime,
  type Scenario,
  simulate,
  type World,
  type WorldNodeOptions,
  type WorldProcessOptions,
} from './world.ts'
