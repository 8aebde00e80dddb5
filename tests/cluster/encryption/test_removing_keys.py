"""No order of the commands about master keys loses a cluster of `quorate up`."""

from cli.main import main
from runtime.access.secret_cipher import MasterKey
from tests.cluster.harness import running_cluster
from tests.support.keyed_tables import definition, settled

ITEM = {"pk": {"S": "a"}}


def test_the_only_key_in_use_stays_until_the_rotation(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)  # where no cluster lies: the file's place must tell
    data = tmp_path / "data"
    file = data / "master.key"
    with running_cluster(data) as cluster:
        client = cluster.client()
        client.create_table(**definition("songs"))
        settled(client, "songs")
        client.put_item(TableName="songs", Item=ITEM)
        (old,) = file.read_text().split()
        remove = ["auth", "remove-master-key", str(file), MasterKey.from_text(old).key_id]
        assert main(["auth", "new-master-key", str(file)]) == 0
        assert main(remove) == 1
        assert "run `quorate auth rotate-master-key` first" in capsys.readouterr().err
    assert main(remove) == 1
    assert "is stopped" in capsys.readouterr().err
    with running_cluster(data):
        assert main(["auth", "rotate-master-key", f"--data-dir={data}"]) == 0
        assert main(remove) == 0
    assert old not in file.read_text()
    assert (data / "master.key.retired").read_text().split() == [old]
    with running_cluster(data) as cluster:
        assert cluster.client().scan(TableName="songs")["Items"] == [ITEM]
