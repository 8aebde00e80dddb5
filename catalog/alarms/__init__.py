"""The rows of CloudWatch's alarms. `services.alarms` has the rules that change them."""
