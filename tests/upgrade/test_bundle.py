"""A support bundle in the middle of an upgrade has what each process can give, and names the older ones."""

import io
import json
import zipfile

from cli.main import main
from tests.upgrade.releases import check_out
from tests.upgrade.rolling import UpgradedCluster


def test_an_old_admin_gives_the_status_and_a_new_node_its_part(tmp_path, capsysbinary):
    check_out("fa04a39f", tmp_path / "old")
    cluster = UpgradedCluster(
        tmp_path / "data", "--no-restart", "--storage-nodes=1", source=tmp_path / "old"
    )
    cluster.start()

    def bundle():
        assert main(["doctor", f"--data-dir={cluster.data_dir}", "--bundle=-"]) == 3
        content, said = capsysbinary.readouterr()
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            files = {each.partition("/")[2]: archive.read(each) for each in archive.namelist()}
        assert json.loads(files["status.json"])["nodes"]
        return list(json.loads(files["versions.json"])["processes"]), said.decode()

    try:
        answered, said = bundle()
        assert answered == []
        assert "missing: storage-az1-0: it runs a release before 0.11.0" in said
        cluster.replace("storage-az1-0")
        answered, said = bundle()
        assert answered == ["storage-az1-0"]
        assert "missing: admin-0: it runs a release before 0.11.0" in said
    finally:
        cluster.stop()
