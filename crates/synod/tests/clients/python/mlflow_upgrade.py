"""One step in the life of an MLflow installation: CLIENTS PORT USER PASSWORD fill|upgrade|use.

`fill` runs in the old version's Python, and the others in the new version's.
"""

import os
import subprocess
import sys

os.environ.update(MLFLOW_DISABLE_TELEMETRY="true", DO_NOT_TRACK="true")
_, PORT, USER, PASSWORD, STEP = sys.argv[1:]
URI = f"mysql+pymysql://{USER}:{PASSWORD}@127.0.0.1:{PORT}/app"


def connect():
    from mlflow import MlflowClient

    return MlflowClient(URI, URI)


def add_run(client, experiment, number):
    from mlflow.entities import Dataset, DatasetInput, InputTag, Metric, Param, RunTag

    run = client.create_run(experiment, start_time=number + 1, run_name=f"run {number}").info.run_id
    losses = [Metric("loss", number + 1 / (step + 3), step, step) for step in range(4)]
    client.log_batch(run, losses, [Param("depth", str(number % 3))], [RunTag("team", "é")])
    dataset = Dataset("iris", str(number % 2), "local", "iris.csv")
    client.log_inputs(run, [DatasetInput(dataset, [InputTag("use", "training")])])
    client.set_terminated(run)
    client.create_model_version("model", f"/models/{number}", run, tags={"number": str(number)})


def fill():
    from mlflow.entities.trace_status import TraceStatus
    from mlflow.store.tracking.sqlalchemy_store import SqlAlchemyStore

    client, store = connect(), SqlAlchemyStore(URI, "artifacts")
    client.create_registered_model("model", tags={"task": "ranking"})
    experiments = [client.create_experiment(name, tags={"owner": name}) for name in "abc"]
    for number in range(24):
        add_run(client, experiments[number % 3], number)
        metadata = {"mlflow.trace.session": str(number % 4)}
        tags = {"mlflow.traceName": f"trace {number}"}
        trace = store.start_trace(experiments[number % 3], number, metadata, tags)
        store.end_trace(trace.request_id, 100, TraceStatus.OK, {}, {})
    client.set_registered_model_alias("model", "best", "2")


def upgrade():
    subprocess.run([sys.executable, "-m", "mlflow", "db", "upgrade", URI], check=True)


def use():
    from mlflow.entities import Metric

    client = connect()
    add_run(client, client.create_experiment("d"), 25)
    for run in client.search_runs(list("1234"), "params.depth = '1'", order_by=["metrics.loss"]):
        info = run.info
        model = client.create_logged_model(info.experiment_id, "logged", info.run_id).model_id
        client.log_batch(info.run_id, [Metric("accuracy", 0.5, 1, 1, model_id=model)])
        history = sorted(it.value for it in client.get_metric_history(info.run_id, "loss"))
        print(info.run_name, history, [it.value for it in client.get_logged_model(model).metrics])
    print(client.get_model_version_by_alias("model", "best").tags)
    print(client.delete_traces("2", max_timestamp_millis=12))


{"fill": fill, "upgrade": upgrade, "use": use}[STEP]()
