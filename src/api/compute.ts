export { type DuckdbOptions, duckdb } from '../features/batch/duckdb/duckdb.ts'
export type { DuckdbInstance } from '../features/batch/duckdb/duckdb-client.ts'
export type { Input } from '../features/batch/input/input.ts'
export { csv, jsonLines, parquet } from '../features/batch/input/input.ts'
export type { InputCounts } from '../features/batch/input/input-counts.ts'
export type {
  ColumnType,
  CsvOptions,
  InputOptions,
  JsonLinesOptions,
  ParquetOptions,
} from '../features/batch/input/options.ts'
export { type Clusters, kMeans } from '../features/batch/learning/k-means.ts'
export type { Learner } from '../features/batch/learning/learner.ts'
export { type GaussianClass, naiveBayes } from '../features/batch/learning/naive-bayes.ts'
export {
  type Coefficients,
  type LogisticRegressionOptions,
  linearRegression,
  logisticRegression,
} from '../features/batch/learning/regression.ts'
export type { Model, Training } from '../features/batch/learning/training.ts'
export { training } from '../features/batch/learning/training.ts'
export type { ModelData, TrainingOptions } from '../features/batch/learning/types.ts'
export {
  type MapReduceOptions,
  mapReduce,
  type Results,
} from '../features/batch/map-reduce/map-reduce.ts'
export { type SparkEngine, type SparkOptions, spark } from '../features/batch/spark/spark.ts'
export type { SqlInput } from '../features/batch/sql/query-input.ts'
export type {
  SqlEngine,
  SqlParameter,
  SqlQueryOptions,
  SqlRow,
  SqlStatement,
  SqlValue,
} from '../features/batch/sql/sql-engine.ts'
export {
  type SqlJobOptions,
  type SqlJobStatement,
  type SqlResults,
  sqlJob,
} from '../features/batch/sql/sql-job.ts'
export type { JobOptions, Jobs, JobWaiting } from '../features/batch/tasks/types.ts'
export {
  type CronCoordinator,
  cronCoordinator,
} from '../features/jobs/schedule/cron-coordinator.ts'
export type { ScheduledRun, ScheduleOptions } from '../features/jobs/schedule/schedule.ts'
export { schedule } from '../features/jobs/schedule/schedule.ts'
export type { Schedule } from '../features/jobs/schedule/types.ts'
export {
  type Aggregation,
  type AggregationOptions,
  aggregation,
  type RejectedEvent,
  type WindowResult,
} from '../features/windows/aggregation.ts'
export { type FoldOptions, fold } from '../features/windows/summaries/fold.ts'
export { quantiles, top } from '../features/windows/summaries/frequencies.ts'
export { distinct } from '../features/windows/summaries/hyper-log-log.ts'
export type { Summary } from '../features/windows/summaries/summary.ts'
export { average, count, max, min, sum } from '../features/windows/summaries/totals.ts'
export { sessionWindow, sliding, tumbling, type Window } from '../features/windows/window.ts'
export { type AgentOptions, agent } from '../features/workloads/agent/agent.ts'
export { type AutoscalerOptions, autoscaler } from '../features/workloads/autoscaler/autoscaler.ts'
export {
  type CustomLoadOptions,
  cpuLoad,
  customLoad,
  type Load,
} from '../features/workloads/autoscaler/loads.ts'
export { queueLoad } from '../features/workloads/autoscaler/queue-load.ts'
export { type SupervisorOptions, supervisor } from '../features/workloads/supervisor/supervisor.ts'
export type {
  KedaOptions,
  KubernetesOptions,
} from '../features/workloads/workload/kubernetes/options.ts'
export type { HealthCheck, Resources } from '../features/workloads/workload/specification.ts'
export type { WorkloadStatus } from '../features/workloads/workload/status.ts'
export {
  type Workload,
  type WorkloadOptions,
  workload,
} from '../features/workloads/workload/workload.ts'
